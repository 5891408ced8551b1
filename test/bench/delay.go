package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"
)

const (
	roundTrip = 50 * time.Millisecond
	precision = time.Millisecond // of the time at which a packet arrives

	delayDevice = "berthbench3"
	hostAddress = "10.212.3.1" // of this host at the delayed network
	farAddress  = "10.212.3.2" // leads back to this host

	delayMTU        = 9000
	delayedPackets  = 1<<15 - 1 // on their way at a time; newer kernels allow no longer queue
	packetAddresses = 12        // offset of the sender's and the receiver's address in an IPv4 packet
)

// delayedNetwork is a network device through which this host reaches itself. Each packet arrives half a round trip
// after it was sent. The kernel's TCP is used without changes, and the speed isn't limited.
type delayedNetwork struct {
	device  *os.File
	packets chan delayedPacket
}

type delayedPacket struct {
	arrives time.Time
	content []byte
}

// openDelayedNetwork creates the device. A connection to a port of farAddress arrives at the same port of hostAddress.
func openDelayedNetwork(ctx context.Context) (*delayedNetwork, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request, err := unix.NewIfreq(delayDevice)
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(fmt.Errorf("create the network device %s: %w", delayDevice, err), unix.Close(fd))
	}
	n := &delayedNetwork{os.NewFile(uintptr(fd), delayDevice), make(chan delayedPacket, delayedPackets)}
	for _, args := range [][]string{
		{"address", "add", hostAddress + "/30", "dev", delayDevice},
		{"link", "set", delayDevice, "up", "mtu", fmt.Sprint(delayMTU), "txqueuelen", fmt.Sprint(delayedPackets)},
	} {
		if text, err := exec.CommandContext(ctx, "ip", args...).CombinedOutput(); err != nil {
			return nil, errors.Join(fmt.Errorf("ip %v: %w: %s", args, err, text), n.device.Close())
		}
	}
	go n.receive()
	go n.deliver()
	return n, nil
}

// close removes the device.
func (n *delayedNetwork) close() error { return n.device.Close() }

func (n *delayedNetwork) receive() {
	defer close(n.packets)
	for {
		packet := make([]byte, delayMTU)
		size, err := n.device.Read(packet)
		if err != nil {
			return // the device is closed
		}
		n.packets <- delayedPacket{time.Now().Add(roundTrip / 2), packet[:size]}
	}
}

// deliver exchanges the addresses of each packet, so that the packet returns to this host. The checksums stay correct.
func (n *delayedNetwork) deliver() {
	for packet := range n.packets {
		if wait := time.Until(packet.arrives); wait > precision { // a pause for each packet would limit the speed
			time.Sleep(wait)
		}
		if content := packet.content; len(content) >= packetAddresses+8 && content[0]>>4 == 4 {
			sender, receiver := [4]byte(content[packetAddresses:]), [4]byte(content[packetAddresses+4:])
			copy(content[packetAddresses:], receiver[:])
			copy(content[packetAddresses+4:], sender[:])
			_, _ = n.device.Write(content) // like any network, the device may lose packets
		}
	}
}
