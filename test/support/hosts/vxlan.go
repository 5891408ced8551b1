package hosts

import (
	"encoding/binary"
	"slices"

	"berth/runtime"
)

// ForgeVXLAN returns a forged VXLAN packet, as the payload for a UDP datagram. A gang is a job whose containers, called
// ranks, share a private VXLAN network. The packet appears to go from one rank to another on the network with the given
// VNI (network identifier). It carries text to UDP port 9.
func ForgeVXLAN(vni uint32, fromRank, toRank int, text string) []byte {
	const (
		ipHeaderSize  = 20
		udpHeaderSize = 8
	)
	be := binary.BigEndian

	// length encodes a length field that covers the text and the given number of header bytes.
	length := func(headers int) []byte {
		return be.AppendUint16(nil, uint16(headers+len(text))) // #nosec G115 -- texts of tests
	}

	ip := slices.Concat(
		[]byte{0x45, 0}, // version, header length and type of service
		length(ipHeaderSize+udpHeaderSize),
		[]byte{0, 0, 0, 0, 64, 17, 0, 0}, // ID, fragment offset, TTL, protocol (UDP) and checksum
		runtime.RankAddress(fromRank).AsSlice(),
		runtime.RankAddress(toRank).AsSlice(),
	)

	// Fill in the IP header's checksum.
	sum := 0
	for word := range slices.Chunk(ip, 2) {
		sum += int(be.Uint16(word))
	}
	be.PutUint16(ip[10:], ^uint16(sum%0xffff)) // #nosec G115 -- a remainder

	vxlan := be.AppendUint32([]byte{8, 0, 0, 0}, vni<<8) // 8 is the flag for a valid VNI
	// The frame is a broadcast, so that we don't need to know the receiver's MAC address.
	ethernet := []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2, 0, 0, 0, 0, 1, 8, 0}
	udp := slices.Concat([]byte{0, 9, 0, 9}, length(udpHeaderSize), []byte{0, 0}) // ports, length, no checksum
	return slices.Concat(vxlan, ethernet, ip, udp, []byte(text))
}
