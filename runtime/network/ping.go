package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

const pingInterval = 100 * time.Millisecond

// PingGang implements runtime.Networks. From the network of one rank of a gang (a group of cooperating containers), it pings
// the other ranks until the timeout, and returns the ranks (indexes) of those that haven't answered.
func (n *Networks) PingGang(ctx context.Context, id string, timeout time.Duration) (unreachable []int, err error) {
	if err := checkID(id); err != nil {
		return nil, err
	}
	records, err := n.records()
	if err != nil {
		return nil, err
	}
	gang := records[id].Spec.Gang
	if gang == nil || !isNetNS(n.nsPath(id)) {
		return nil, fmt.Errorf("look up gang for network %s: %w", id, runtime.ErrNotFound)
	}
	conn, err := openPingSocket(n.nsPath(id))
	if err != nil {
		return nil, fmt.Errorf("network %s: open ping socket: %w", id, err)
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	for rank := range gang.Ranks {
		if rank != gang.Rank {
			unreachable = append(unreachable, rank)
		}
	}
	for deadline := time.Now().Add(timeout); ; {
		unreachable = pingOnce(conn, unreachable)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if len(unreachable) == 0 || time.Now().After(deadline) {
			return unreachable, nil
		}
	}
}

// openPingSocket opens an ICMP datagram socket in a network namespace. The kernel fills in the identifier and the
// checksum of requests, and gives the socket only the replies to its own requests.
func openPingSocket(nsPath string) (conn net.PacketConn, err error) {
	err = inNetNS(nsPath, func() error {
		socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.IPPROTO_ICMP)
		if err != nil {
			return err
		}
		file := os.NewFile(uintptr(socket), "ping")
		conn, err = net.FilePacketConn(file)
		return errors.Join(err, file.Close())
	})
	return conn, err
}

// pingOnce sends one echo request to each rank, and returns the ranks that haven't answered within pingInterval.
func pingOnce(conn net.PacketConn, ranks []int) []int {
	const echoRequest = 8
	_ = conn.SetWriteDeadline(time.Now().Add(time.Second)) // the socket is open
	for _, rank := range ranks {
		// After an error the rank counts as unreachable.
		_, _ = conn.WriteTo([]byte{echoRequest, 0, 0, 0, 0, 0, 0, 0}, &net.UDPAddr{IP: runtime.RankAddress(rank).AsSlice()})
	}
	_ = conn.SetReadDeadline(time.Now().Add(pingInterval))
	for reply := make([]byte, 8); len(ranks) > 0; {
		_, from, err := conn.ReadFrom(reply)
		sender, ok := from.(*net.UDPAddr)
		if err != nil || !ok {
			break
		}
		ranks = slices.DeleteFunc(ranks, func(rank int) bool { return sender.IP.Equal(runtime.RankAddress(rank).AsSlice()) })
	}
	return ranks
}
