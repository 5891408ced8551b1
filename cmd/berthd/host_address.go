package main

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"berth/cluster"
	"berth/daemon/config"
)

const (
	// addressInterval is how long a discovered address is cached. DHCP can change a host's addresses at any time.
	addressInterval = time.Minute

	// addressTimeout limits the DNS queries made while discovering the address.
	addressTimeout = 2 * time.Second
)

// sourceAddress discovers and caches the IP address at which other nodes reach this one. It uses the source address
// that the kernel would choose for a connection to the cluster.
type sourceAddress struct {
	config config.Config

	mu         sync.Mutex
	address    string
	lookedUpAt time.Time // when address was last looked up
}

// find returns the local address that this node uses to reach the servers, or 127.0.0.1 if it has no network.
func (s *sourceAddress) find() string {
	s.mu.Lock()
	defer s.mu.Unlock()

	if time.Since(s.lookedUpAt) > addressInterval || !hasAddress(s.address) {
		s.address = findSourceAddress(s.destinations(), s.address)
		s.lookedUpAt = time.Now()
	}
	return cmp.Or(s.address, "127.0.0.1")
}

// forGangs returns the address that this node uses for gangs (multi-node jobs), whose containers talk to each other
// across nodes.
func (s *sourceAddress) forGangs() string {
	if s.config.Network.GangAddress != "" {
		return s.config.Network.GangAddress
	}
	return s.find()
}

// destinations returns the addresses to pass to findSourceAddress, in order of preference: this node's address as
// other nodes know it, the servers' addresses, and an address behind the default route.
func (s *sourceAddress) destinations() []string {
	joinState, _ := cluster.LoadJoinState(s.config.DataDir) // berthd wouldn't have started with a corrupt file
	addresses := []string{s.config.TLSAdvertise, joinState.Address}
	if !joinState.Joined {
		addresses = append(addresses, s.config.TLSListen)
	}
	for _, server := range joinState.Servers {
		addresses = append(addresses, server.Address)
	}

	// This address is reserved for documentation (RFC 5737), so it normally takes the default route.
	return append(addresses, "192.0.2.1")
}

// findSourceAddress returns the local IPv4 address that the kernel would use for the first destination with a
// non-loopback route, or "" if there is none. previous is the result of the last call. If a DNS lookup fails and the
// host still has that address, findSourceAddress returns it again.
func findSourceAddress(destinations []string, previous string) string {
	ctx, cancel := context.WithTimeout(context.Background(), addressTimeout)
	defer cancel()

	for _, host := range destinations {
		if withoutPort, _, err := net.SplitHostPort(host); err == nil {
			host = withoutPort
		}

		dialCtx := ctx
		if net.ParseIP(host) != nil {
			// An IP address needs no DNS, so try it even if earlier lookups used up the timeout.
			dialCtx = context.WithoutCancel(ctx)
		}

		// Connecting a UDP socket picks a route without sending anything, so the port (9, discard) doesn't matter.
		conn, err := new(net.Dialer).DialContext(dialCtx, "udp4", net.JoinHostPort(host, "9"))
		if _, isDNS := errors.AsType[*net.DNSError](err); isDNS && hasAddress(previous) {
			return previous
		}
		if err != nil {
			continue
		}

		source, ok := conn.LocalAddr().(*net.UDPAddr)
		_ = conn.Close() // nothing was sent
		if ok && source.IP.IsGlobalUnicast() {
			return source.IP.String()
		}
	}
	return ""
}

// publishAddress chooses the address on which this node publishes container ports, as "docker run --publish" does.
type publishAddress struct {
	sourceAddress
	hasOtherNodes func() bool
}

// get returns network.publish_address if it's set. Otherwise it returns the address at which other nodes reach this
// one, or 127.0.0.1 if this is the only node or the nodes talk over the loopback interface.
func (p *publishAddress) get() string {
	if p.config.Network.PublishAddress != "" {
		return p.config.Network.PublishAddress
	}

	// Find an address that nodes use to talk to each other: this node's own, or else a server's.
	joinState, _ := cluster.LoadJoinState(p.config.DataDir) // berthd wouldn't have started with a corrupt file
	clusterAddress := joinState.Address
	if clusterAddress == "" && len(joinState.Servers) > 0 {
		clusterAddress = joinState.Servers[0].Address
	}

	host, _, _ := net.SplitHostPort(clusterAddress) // empty if no address is known
	overLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	onlyNode := !joinState.Joined && !p.hasOtherNodes()
	if onlyNode || overLoopback {
		return "127.0.0.1"
	}
	return p.find()
}

// hasAddress reports whether the IP address is assigned to one of this host's interfaces.
func hasAddress(address string) bool {
	assigned, _ := net.InterfaceAddrs() // an error counts as having no addresses
	return slices.ContainsFunc(assigned, func(a net.Addr) bool { return strings.HasPrefix(a.String(), address+"/") })
}
