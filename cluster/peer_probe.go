package cluster

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"

	"berth/cluster/link"
	"berth/cluster/trust"
)

// Probe is the result of a handshake at an address.
type Probe struct {
	Address string // IP address and port; a name only if the name has no address
	Name    string // the DNS name with this address; empty: none
	Node    string // id of the server of this cluster that has answered
	Err     error  // why no server of this cluster has answered
}

// String returns the address with the result.
func (p Probe) String() string {
	where := p.Address
	result := "server " + p.Node
	if p.Name != "" {
		where = p.Name + " = " + p.Address
	}

	if dns, ok := errors.AsType[*net.DNSError](p.Err); ok {
		result = "DNS: " + dns.Err
	} else if errors.Is(p.Err, context.DeadlineExceeded) {
		result = "no response"
	} else if errors.Is(p.Err, trust.ErrUnknownAuthority) {
		result = "different cluster"
	} else if call, ok := errors.AsType[*os.SyscallError](p.Err); ok {
		result = call.Err.Error()
	} else if p.Err != nil {
		result = p.Err.Error()
	}
	return where + " (" + result + ")"
}

// lookupHost returns the IP addresses of a name. Tests replace it.
var lookupHost = net.DefaultResolver.LookupHost

// probeAll resolves addresses (host:port), and makes a handshake at each IP address that isn't in skip. The results
// are sorted by address.
func probeAll(ctx context.Context, own *trust.Identity, addresses, skip []string) (all []Probe) {
	var mu sync.Mutex
	var probes sync.WaitGroup
	add := func(p Probe) {
		mu.Lock()
		defer mu.Unlock()
		all = append(all, p)
	}

	for _, address := range slices.Compact(slices.Sorted(slices.Values(addresses))) {
		probes.Go(func() {
			for _, p := range resolve(ctx, address) {
				if p.Err != nil {
					add(p)
				} else if !slices.Contains(skip, p.Address) {
					probes.Go(func() {
						ctx, cancel := context.WithTimeout(ctx, searchTimeout)
						defer cancel()
						p.Node, p.Err = link.Identify(ctx, p.Address, own)
						add(p)
					})
				}
			}
		})
	}

	probes.Wait()
	slices.SortFunc(all, func(a, b Probe) int { return cmp.Or(cmp.Compare(a.Address, b.Address), cmp.Compare(b.Name, a.Name)) })
	return slices.CompactFunc(all, func(a, b Probe) bool { return a.Address == b.Address })
}

// resolve returns a Probe without a result for each IP address of host:port.
func resolve(ctx context.Context, address string) (all []Probe) {
	host, port, err := net.SplitHostPort(address)
	if err != nil { // the empty address of a closed port
		return nil
	}
	if net.ParseIP(host) != nil {
		return []Probe{{Address: address}}
	}

	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()

	ips, err := lookupHost(ctx, host)
	if err != nil {
		return []Probe{{Address: address, Err: err}}
	}

	for _, ip := range ips {
		all = append(all, Probe{Address: net.JoinHostPort(ip, port), Name: host})
	}
	return all
}
