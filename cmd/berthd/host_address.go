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
	addressInterval = time.Minute     // between two searches; DHCP can change the addresses of a host
	addressTimeout  = 2 * time.Second // for the DNS queries of one search
)

// sourceAddress finds the address at which the other hosts of the cluster reach this host.
type sourceAddress struct {
	config config.Config

	mu       sync.Mutex
	address  string
	searched time.Time
}

// find returns the address from which this host reaches the servers. A host without a network gets 127.0.0.1.
func (s *sourceAddress) find() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.searched) > addressInterval || !hasAddress(s.address) {
		s.address = findSourceAddress(s.destinations(), s.address)
		s.searched = time.Now()
	}
	return cmp.Or(s.address, "127.0.0.1")
}

// forGangs returns the address at which this host exchanges the packets of gangs.
func (s *sourceAddress) forGangs() string {
	if s.config.Network.GangAddress != "" {
		return s.config.Network.GangAddress
	}
	return s.find()
}

// publishAddress finds the address for the published ports of this host.
type publishAddress struct {
	sourceAddress
	hasOtherHosts func() bool
}

// get returns network.publish_address; else 127.0.0.1 on a single host, and in a cluster whose hosts talk over the
// loopback interface; else the address of this host in the cluster.
func (p *publishAddress) get() string {
	if p.config.Network.PublishAddress != "" {
		return p.config.Network.PublishAddress
	}

	m, _ := cluster.LoadJoinState(p.config.DataDir) // berthd doesn't start with a damaged file
	known := m.Address
	if known == "" && len(m.Servers) > 0 {
		known = m.Servers[0].Address
	}

	host, _, _ := net.SplitHostPort(known)
	isSingleHost := !m.Joined && !p.hasOtherHosts()
	if isSingleHost || host == "localhost" || net.ParseIP(host).IsLoopback() {
		return "127.0.0.1"
	}
	return p.find()
}

// destinations returns the hosts whose routes decide about the address, in order of preference: this host as other
// hosts know it, the servers, and a host behind the default route.
func (s *sourceAddress) destinations() []string {
	m, _ := cluster.LoadJoinState(s.config.DataDir) // berthd doesn't start with a damaged file
	all := []string{s.config.TLSAdvertise, m.Address}
	if !m.Joined {
		all = append(all, s.config.TLSListen)
	}
	for _, server := range m.Servers {
		all = append(all, server.Address)
	}
	return append(all, "192.0.2.1") // an address for documentation (RFC 5737), which normally takes the default route
}

// findSourceAddress returns the IPv4 address from which this host sends to the first destination that has a route and
// isn't on the loopback interface, or "". While DNS fails, the last result stays as long as this host has the
// address.
func findSourceAddress(destinations []string, last string) string {
	ctx, cancel := context.WithTimeout(context.Background(), addressTimeout)
	defer cancel()

	for _, host := range destinations {
		if withoutPort, _, err := net.SplitHostPort(host); err == nil {
			host = withoutPort
		}

		dialCtx := ctx
		if net.ParseIP(host) != nil {
			dialCtx = context.WithoutCancel(ctx) // needs no DNS, which may have used up the time
		}

		// Connecting a UDP socket chooses a route and sends nothing.
		conn, err := new(net.Dialer).DialContext(dialCtx, "udp4", net.JoinHostPort(host, "9"))
		if _, isDNS := errors.AsType[*net.DNSError](err); isDNS && hasAddress(last) {
			return last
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

// hasAddress reports whether an interface of this host has the IP address.
func hasAddress(address string) bool {
	all, _ := net.InterfaceAddrs() // after an error, the result is false
	return slices.ContainsFunc(all, func(a net.Addr) bool { return strings.HasPrefix(a.String(), address+"/") })
}
