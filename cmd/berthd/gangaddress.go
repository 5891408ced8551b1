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
)

const (
	gangAddressInterval = time.Minute     // between two searches; DHCP can change the addresses of a host
	gangAddressTimeout  = 2 * time.Second // for the DNS queries of one search
)

// gangAddress finds the address at which this host exchanges the packets of gangs.
type gangAddress struct {
	config Config

	mu       sync.Mutex
	address  string
	searched time.Time
}

// get returns network.gang_address, else the address from which this host reaches the servers. A host without a
// network gets 127.0.0.1, which is enough for gangs on one host.
func (g *gangAddress) get() string {
	if g.config.Network.GangAddress != "" {
		return g.config.Network.GangAddress
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.address == "" || time.Since(g.searched) > gangAddressInterval {
		g.address, g.searched = findSourceAddress(g.destinations(), g.address), time.Now()
	}
	return cmp.Or(g.address, "127.0.0.1")
}

// destinations returns the hosts whose routes decide about the address, in order of preference: this host as other
// hosts know it, the servers, and a host behind the default route.
func (g *gangAddress) destinations() []string {
	m, _ := cluster.LoadMembership(g.config.DataDir) // berthd doesn't start with a damaged file
	all := []string{g.config.TLSAdvertise, m.Address}
	if !m.Joined {
		all = append(all, g.config.TLSListen)
	}
	for _, server := range m.Servers {
		all = append(all, server.Address)
	}
	return append(all, "192.0.2.1")
}

// findSourceAddress returns the IPv4 address from which this host sends to the first destination that has a route and
// isn't on the loopback interface, or "". While DNS fails, the last result stays as long as this host has the
// address.
func findSourceAddress(destinations []string, last string) string {
	ctx, cancel := context.WithTimeout(context.Background(), gangAddressTimeout)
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
