package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"berth/runtime"
)

// A gang is a group of containers, called ranks, that share a private VXLAN network. PingGang tests that network from
// one rank by sending each of the others both small and full-size pings. If only the small ones come back, something
// between the two hosts drops large packets.

const (
	pingInterval = 100 * time.Millisecond

	icmpEchoRequest = 8 // the type in an ICMP header
	icmpHeaderBytes = 8
	ipHeaderBytes   = 20

	// minHostMTU is the packet size that every IPv4 host must accept. It's a floor on the MTU that another node
	// reports.
	minHostMTU = 576

	// minSmallReplies is how many small pings a rank must answer, without answering a full-size one, before the failure
	// is blamed on the MTU. On a link that loses packets of all sizes equally, the chance of a false alarm is less than
	// one in a million.
	minSmallReplies = 20
)

// pingTarget is a rank that hasn't answered a full-size ping yet.
type pingTarget struct {
	rank         int
	fullSize     int // the largest IP packet that TCP would exchange with the rank, in bytes
	smallReplies int
}

// PingGang implements runtime.Networks. A reply is as large as its request, so a ping tests both directions.
func (n *Networks) PingGang(
	ctx context.Context, id string, hostMTUs map[int]int, timeout time.Duration,
) (unreachable []runtime.UnreachableRank, err error) {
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

	ownMTU, err := rankMTU(n.nsPath(id))
	if err != nil {
		return nil, fmt.Errorf("network %s: %w", id, err)
	}
	targets := pingTargets(gang, ownMTU, hostMTUs)

	conn, err := openPingSocket(n.nsPath(id))
	if err != nil {
		return nil, fmt.Errorf("network %s: open ping socket: %w", id, err)
	}
	defer func() { err = errors.Join(err, conn.Close()) }()

	// Ping in rounds until every rank has answered or the time is up.
	deadline := time.Now().Add(timeout)
	for {
		sendPings(conn, targets)
		targets = readReplies(conn, targets)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if len(targets) == 0 || time.Now().After(deadline) {
			break
		}
	}

	for _, target := range targets {
		failure := runtime.UnreachableRank{Rank: target.rank}
		if target.smallReplies >= minSmallReplies {
			failure.DroppedMTU = target.fullSize + vxlanOverhead
		}
		unreachable = append(unreachable, failure)
	}
	return unreachable, nil
}

// rankMTU returns the MTU of the interface that connects a rank to its gang.
func rankMTU(nsPath string) (mtu int, err error) {
	err = inNetNS(nsPath, func() error {
		link, err := netlink.LinkByName(containerInterface)
		if err != nil {
			return fmt.Errorf("interface %s: %w", containerInterface, err)
		}
		mtu = link.Attrs().MTU
		return nil
	})
	return mtu, err
}

// pingTargets returns a target for every other rank in gang. hostMTUs maps a rank to its host's MTU, where known.
func pingTargets(gang *runtime.GangSpec, ownMTU int, hostMTUs map[int]int) []pingTarget {
	var targets []pingTarget
	for rank := range gang.Ranks {
		if rank == gang.Rank {
			continue
		}

		// A host with jumbo frames can talk to a host without them, because TCP uses the smaller MTU.
		fullSize := ownMTU
		if hostMTU := hostMTUs[rank]; hostMTU > 0 {
			fullSize = min(ownMTU, max(hostMTU, minHostMTU)-vxlanOverhead)
		}
		targets = append(targets, pingTarget{rank: rank, fullSize: fullSize})
	}
	return targets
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

// sendPings sends a full-size and a small echo request to each target.
func sendPings(conn net.PacketConn, targets []pingTarget) {
	_ = conn.SetWriteDeadline(time.Now().Add(time.Second)) // can't fail on an open socket
	for _, target := range targets {
		request := make([]byte, target.fullSize-ipHeaderBytes)
		request[0] = icmpEchoRequest
		to := &net.UDPAddr{IP: runtime.RankAddress(target.rank).AsSlice()}

		// A request that can't be sent counts as lost.
		_, _ = conn.WriteTo(request, to)
		_, _ = conn.WriteTo(request[:icmpHeaderBytes], to)
	}
}

// readReplies reads replies for up to pingInterval, and returns the targets that still haven't sent a full-size one.
func readReplies(conn net.PacketConn, targets []pingTarget) []pingTarget {
	_ = conn.SetReadDeadline(time.Now().Add(pingInterval)) // can't fail on an open socket

	// The kernel truncates a reply to fit the buffer. One byte past the header is enough to tell the sizes apart.
	reply := make([]byte, icmpHeaderBytes+1)
	for len(targets) > 0 {
		size, from, err := conn.ReadFrom(reply)
		if err != nil {
			break // normally the deadline
		}
		sender, ok := from.(*net.UDPAddr)
		if !ok {
			break
		}

		i := slices.IndexFunc(targets, func(target pingTarget) bool {
			return sender.IP.Equal(runtime.RankAddress(target.rank).AsSlice())
		})
		if i < 0 {
			continue // the sender is no longer a target, because it has already sent a full-size reply
		}

		if isFullSize := size > icmpHeaderBytes; isFullSize {
			targets = slices.Delete(targets, i, i+1)
		} else {
			targets[i].smallReplies++
		}
	}
	return targets
}
