package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/internal/durablefile"
	"berth/model"
)

// pathAddresses is the request for the addresses at which a server knows servers, itself included.
const pathAddresses = "/node/addresses"

const (
	minSearchPause = time.Second // between two searches for servers
	maxSearchPause = 8 * time.Second
	searchTimeout  = 3 * time.Second // for one step of a search: a request, a DNS query or a handshake
)

// connectAdvice tells an operator how a host finds servers with new addresses.
const connectAdvice = "If the servers have new addresses, run berthd connect ADDRESS on this host, with the present address of a server"

// addressBook has the addresses at which servers have answered. An address is only a hint: each connection checks the
// certificate of the server. The zero value is ready for use, by any goroutine.
type addressBook struct {
	mu     sync.Mutex
	found  map[string]string // by node id
	inUse  map[string]string // IP address and port of the session that this node has opened, by node id
	failed []string          // addresses without a server in the latest search, each with the reason
}

// get returns the address at which a server has answered last, or else the address from the list of servers.
func (b *addressBook) get(node, listed string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.found[node], listed)
}

// set saves the address of a server, and reports whether the address is new.
func (b *addressBook) set(node, address string) (isNew bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.found == nil {
		b.found = map[string]string{}
	}
	isNew, b.found[node] = b.found[node] != address, address
	return isNew
}

// forget deletes the address of a server, unless a search has found another address meanwhile.
func (b *addressBook) forget(node, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.found[node] == address {
		delete(b.found, node)
	}
}

// use marks the address of a session until release is called.
func (b *addressBook) use(node, address string) (release func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.inUse == nil {
		b.inUse = map[string]string{}
	}
	b.inUse[node] = address
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.inUse[node] == address {
			delete(b.inUse, node)
		}
	}
}

func (b *addressBook) copyFound() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.found)
}

func (b *addressBook) copyInUse() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.inUse)
}

// setFailed saves the failures of a search, and reports whether they differ from those of the search before.
func (b *addressBook) setFailed(failed []string) (isNew bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	isNew, b.failed = !slices.Equal(b.failed, failed), failed
	return isNew
}

// advice returns the addresses that were tried in vain, and what an operator can do.
func (b *addressBook) advice() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.failed) == 0 {
		return connectAdvice
	}
	return "No server answers at " + strings.Join(b.failed, ", ") + ". " + connectAdvice
}

// serverSearch finds servers whose addresses have changed, for a server or for a worker.
type serverSearch struct {
	mesh       *mesh
	membership *savedMembership
	listed     func() map[string]string // returns a new map with the addresses of the other servers by node id
	isStranded func() bool              // reports whether this node is without contact to a leader
}

// serversToDial returns the listed servers. The list of a stranded node may be out of date, so such a node also dials
// all other servers that a search has found.
func (s *serverSearch) serversToDial() map[string]string {
	all, isStranded := s.listed(), s.isStranded()
	for node, address := range s.mesh.addresses.copyFound() {
		switch _, isListed := all[node]; {
		case isListed:
		case isStranded:
			all[node] = address
		default:
			s.mesh.addresses.forget(node, address)
		}
	}
	return all
}

// run searches while this node is stranded or can't dial a server, until ctx ends.
func (s *serverSearch) run(ctx context.Context) {
	for pause := minSearchPause; sleep(ctx, pause); {
		pause = min(2*pause, maxSearchPause)
		if !s.isNeeded() {
			s.mesh.addresses.setFailed(nil)
			pause = minSearchPause
		} else if s.searchOnce(ctx) {
			pause = minSearchPause // the found server may know further servers
		}
	}
}

func (s *serverSearch) isNeeded() bool {
	inUse := s.mesh.addresses.copyInUse()
	for node := range s.listed() {
		if inUse[node] == "" {
			return true
		}
	}
	return s.isStranded()
}

// searchOnce asks at all known addresses which server is there, and reports whether a server has a new address.
func (s *serverSearch) searchOnce(ctx context.Context) (hasFound bool) {
	own, book, listed := s.mesh.link.Identity(), &s.mesh.addresses, s.listed()
	m := s.membership.get()
	addresses := slices.Concat(m.knownAddresses(s.membership.dir), slices.Collect(maps.Values(listed)), s.askServers(ctx))
	probes := probeAll(ctx, own, addresses, slices.Collect(maps.Values(book.copyInUse())))
	var failed []string
	for _, p := range probes {
		_, isListed := listed[p.Node]
		switch {
		case p.Err != nil:
			failed = append(failed, p.String())
		case p.Node == own.Peer().Node || !isListed && !s.isStranded() || book.copyInUse()[p.Node] != "":
		case hasAnswered(probes, p.Node, book.get(p.Node, "")): // a server with several addresses keeps the saved address
		case book.set(p.Node, p.Address):
			s.mesh.log.Info("a server was found", "server", p.Node, "address", p.Address)
			hasFound = true
		}
	}
	if book.setFailed(failed) && len(failed) > 0 && !hasFound && s.isStranded() && ctx.Err() == nil {
		s.mesh.log.Warn("this host has no contact to a leader. " + book.advice())
	}
	s.mesh.notifier.Notify()
	return hasFound
}

func hasAnswered(probes []Probe, node, address string) bool {
	return slices.ContainsFunc(probes, func(p Probe) bool { return p.Err == nil && p.Node == node && p.Address == address })
}

// askServers returns the addresses that the connected servers know. A server with a new address can still open
// sessions, so the other servers learn the address from that server.
func (s *serverSearch) askServers(ctx context.Context) (addresses []string) {
	for node := range s.serversToDial() {
		if client := s.mesh.client(node); client != nil {
			var known []string
			asking, cancel := context.WithTimeout(ctx, searchTimeout)
			_ = link.Call(asking, client, pathAddresses, struct{}{}, &known) // the next search asks again
			cancel()
			addresses = append(addresses, known...)
		}
	}
	return addresses
}

// handleAddresses answers pathAddresses.
func (c *Cluster) handleAddresses(context.Context, struct{}) (addresses []string, _ error) {
	for node, listed := range c.otherServers() {
		addresses = append(addresses, c.network.mesh.addresses.get(node, listed))
	}
	return append(addresses, c.Address()), nil
}

// Probe is the result of a handshake at an address.
type Probe struct {
	Address string // IP address and port; a name only if the name has no address
	Name    string // the DNS name with this address; empty: none
	Node    string // id of the server of this cluster that has answered
	Err     error  // why no server of this cluster has answered
}

// String returns the address with the result.
func (p Probe) String() string {
	where, result := p.Address, "server "+p.Node
	if p.Name != "" {
		where = p.Name + " = " + p.Address
	}
	if dns, ok := errors.AsType[*net.DNSError](p.Err); ok {
		result = "DNS: " + dns.Err
	} else if errors.Is(p.Err, context.DeadlineExceeded) {
		result = "no answer"
	} else if errors.Is(p.Err, trust.ErrUnknownAuthority) {
		result = "not of this cluster"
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

// knownAddresses returns all addresses of servers in the files of a host. connectFile is read at each call, because
// Connect writes the file while berthd runs.
func (m *Membership) knownAddresses(dir string) []string {
	text, _ := os.ReadFile(filepath.Join(dir, connectFile)) // #nosec G304 -- below the data directory; most hosts have no such file
	all := slices.Concat(strings.Fields(string(text)), m.ServerAddresses, strings.Fields(m.JoinedAt))
	for _, s := range m.Servers {
		all = append(all, s.Address)
	}
	return all
}

// KnowsAddress reports whether the host with a data directory has an address of a server in its files.
func (m *Membership) KnowsAddress(dir, address string) bool {
	return address == m.Address || slices.Contains(m.knownAddresses(dir), address)
}

// Connect tells the host with a data directory where servers of its cluster are, also while berthd runs. The addresses
// replace those of an earlier call. Connect changes nothing unless a server of the cluster answers at one of them.
func Connect(ctx context.Context, dir string, addresses []string) ([]Probe, error) {
	addresses, err := model.NormalizeServerAddresses("ADDRESS", addresses)
	if err != nil {
		return nil, err
	}
	m, err := LoadMembership(dir)
	if err != nil {
		return nil, err
	}
	own, err := trust.LoadIdentity(filepath.Join(dir, identityFile))
	if errors.Is(err, fs.ErrNotExist) || err == nil && m.IsAlone() {
		return nil, fmt.Errorf("the host with the data directory %s has no other server to connect to: a new host needs berthd join, and the only server of a cluster needs nothing", dir)
	} else if err != nil {
		return nil, err
	}
	probes := probeAll(ctx, own, addresses, nil)
	if !slices.ContainsFunc(probes, func(p Probe) bool { return p.Err == nil && p.Node != own.Peer().Node }) {
		return probes, errors.New("no other server of this host's cluster answers there, so nothing was changed: check that berthd runs on the server, and that its port (tls_listen) is open")
	}
	return probes, durablefile.Write(filepath.Join(dir, connectFile), []byte(strings.Join(addresses, "\n")+"\n"))
}
