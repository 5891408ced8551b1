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

// Probe is the result of a TLS handshake that checks which server is at an address. Nodes use probes to find servers
// whose addresses have changed.
type Probe struct {
	Address string // the IP address and port, or the DNS name and port if the name didn't resolve
	Name    string // the DNS name that resolved to Address, if any
	Node    string // the ID of the server that answered
	Err     error  // why none of this cluster's servers answered, or nil if one did
}

// String returns the address, followed by the result in parentheses.
func (p Probe) String() string {
	where := p.Address
	if p.Name != "" {
		where = p.Name + " = " + p.Address
	}
	return where + " (" + p.result() + ")"
}

// result says briefly which server answered, or why none did.
func (p Probe) result() string {
	if p.Err == nil {
		return "server " + p.Node
	}
	if dnsErr, ok := errors.AsType[*net.DNSError](p.Err); ok {
		return "DNS: " + dnsErr.Err
	}
	if errors.Is(p.Err, context.DeadlineExceeded) {
		return "no response"
	}
	if errors.Is(p.Err, trust.ErrUnknownAuthority) {
		return "different cluster"
	}
	if syscallErr, ok := errors.AsType[*os.SyscallError](p.Err); ok {
		return syscallErr.Err.Error()
	}
	return p.Err.Error()
}

// lookupHost returns the IP addresses of a name. Tests replace it.
var lookupHost = net.DefaultResolver.LookupHost

// probeAll resolves addresses (host:port), and concurrently probes every resulting IP address that isn't in skip. own
// is the identity that this node connects with. The results are sorted by address.
func probeAll(ctx context.Context, own *trust.Identity, addresses, skip []string) (results []Probe) {
	var mu sync.Mutex
	var probes sync.WaitGroup
	add := func(p Probe) {
		mu.Lock()
		defer mu.Unlock()
		results = append(results, p)
	}

	// One goroutine resolves each distinct address, and starts another for each of its IP addresses.
	sorted := slices.Sorted(slices.Values(addresses))
	for _, address := range slices.Compact(sorted) {
		probes.Go(func() {
			for _, p := range resolve(ctx, address) {
				if p.Err != nil {
					add(p)
					continue
				}
				if slices.Contains(skip, p.Address) {
					continue
				}

				probes.Go(func() {
					ctx, cancel := context.WithTimeout(ctx, searchTimeout)
					defer cancel()
					p.Node, p.Err = link.Identify(ctx, p.Address, own)
					add(p)
				})
			}
		})
	}
	probes.Wait()

	// Keep one result per address. Names sort in reverse, so that a result with a name wins over one without.
	slices.SortFunc(results, func(a, b Probe) int {
		return cmp.Or(cmp.Compare(a.Address, b.Address), cmp.Compare(b.Name, a.Name))
	})
	return slices.CompactFunc(results, func(a, b Probe) bool { return a.Address == b.Address })
}

// resolve returns a Probe for each IP address of address (host:port), without performing the handshakes. If the DNS
// lookup fails, it returns one Probe with the error.
func resolve(ctx context.Context, address string) (probes []Probe) {
	host, port, err := net.SplitHostPort(address)
	if err != nil { // a server whose port is closed has an empty address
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
		probes = append(probes, Probe{Address: net.JoinHostPort(ip, port), Name: host})
	}
	return probes
}
