package hosts

import (
	"encoding/binary"
	"slices"

	"berth/runtime"
)

// ForgeVXLAN returns a UDP payload that a host will mistake for a VXLAN packet from one rank of a gang to another. It
// encapsulates a datagram that carries text to UDP port 9 on the network with the given VNI.
func ForgeVXLAN(vni uint32, fromRank, toRank int, text string) []byte {
	be := binary.BigEndian
	length := func(headers int) []byte { return be.AppendUint16(nil, uint16(headers+len(text))) } // #nosec G115 -- texts of tests
	ip := slices.Concat([]byte{0x45, 0}, length(28), []byte{0, 0, 0, 0, 64, 17, 0, 0},
		runtime.RankAddress(fromRank).AsSlice(), runtime.RankAddress(toRank).AsSlice())

	sum := 0
	for word := range slices.Chunk(ip, 2) {
		sum += int(be.Uint16(word))
	}

	be.PutUint16(ip[10:], ^uint16(sum%0xffff)) // #nosec G115 -- a remainder
	vxlan := be.AppendUint32([]byte{8, 0, 0, 0}, vni<<8)
	ethernet := []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2, 0, 0, 0, 0, 1, 8, 0} // a broadcast needs no knowledge of addresses
	udp := slices.Concat([]byte{0, 9, 0, 9}, length(8), []byte{0, 0})
	return slices.Concat(vxlan, ethernet, ip, udp, []byte(text))
}
