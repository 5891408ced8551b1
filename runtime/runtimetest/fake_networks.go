package runtimetest

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"berth/runtime"
)

// FakeNetworks implements runtime.Networks without real networks. For each attachment (one container's network), it
// assigns an address and writes files, but connects nothing. A test that restarts a daemon passes the same FakeNetworks
// to the new daemon, because attachments survive a restart. All methods may be called concurrently.
type FakeNetworks struct {
	dir    string
	subnet netip.Prefix
	faults

	mu          sync.Mutex
	attached    map[string]fakeAttachment // keyed by network ID
	taken       map[int]bool              // host ports that other processes listen on
	missing     []string                  // rules that the next Repair reports
	unreachable []int                     // ranks that don't answer PingGang
	pathMTU     int                       // see SetPathMTU
	dial        func(ctx context.Context, id string, port int) (net.Conn, error)
	served      map[fakePort]func(net.Conn) // the handlers passed to Serve
}

var _ runtime.Networks = (*FakeNetworks)(nil)

type fakeAttachment struct {
	spec runtime.NetworkSpec
	runtime.Attachment
}

type fakePort struct {
	id   string
	port int
}

// NewFakeNetworks returns a FakeNetworks that uses the subnet 10.89.0.0/16 and writes its files under dir.
func NewFakeNetworks(dir string) *FakeNetworks {
	return &FakeNetworks{
		dir:      dir,
		subnet:   netip.MustParsePrefix("10.89.0.0/16"),
		attached: map[string]fakeAttachment{},
		taken:    map[int]bool{},
		served:   map[fakePort]func(net.Conn){},
	}
}

// SetSubnet sets the subnet for new addresses. The first address of the subnet belongs to the
// host.
func (f *FakeNetworks) SetSubnet(subnet netip.Prefix) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.subnet = subnet
}

// SetPortTaken sets whether another process on the host listens on the port.
func (f *FakeNetworks) SetPortTaken(port int, taken bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.taken[port] = taken
}

// SetMissing makes the next Repair report the given rules as missing.
func (f *FakeNetworks) SetMissing(rules ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.missing = rules
}

// SetUnreachable sets the ranks that don't answer PingGang. A rank is the index of a container in a gang, which is a
// group of containers that share a private network.
func (f *FakeNetworks) SetUnreachable(ranks ...int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unreachable = slices.Sorted(slices.Values(ranks))
}

// SetPathMTU makes PingGang report a rank as unreachable if the hosts at both ends have an MTU larger than mtu.
// If mtu is 0, packets of any size get through.
func (f *FakeNetworks) SetPathMTU(mtu int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pathMTU = mtu
}

// SetDial replaces the function that Dial uses to connect to attached containers.
func (f *FakeNetworks) SetDial(dial func(ctx context.Context, id string, port int) (net.Conn, error)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dial = dial
}

// Serve starts a simulated server on a port inside an attachment. For each Dial, handle runs in
// a new goroutine with one end of a net.Pipe, and Dial returns the other end. Call stop to shut
// the server down.
func (f *FakeNetworks) Serve(id string, port int, handle func(net.Conn)) (stop func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.served[fakePort{id, port}] = handle
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.served, fakePort{id, port})
	}
}

// Attached returns the spec of an attachment.
func (f *FakeNetworks) Attached(id string) (spec runtime.NetworkSpec, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a, ok := f.attached[id]
	return a.spec, ok
}

// Attach implements runtime.Networks.
func (f *FakeNetworks) Attach(ctx context.Context, spec runtime.NetworkSpec) (runtime.Attachment, error) {
	if err := f.enter(ctx, "Attach"); err != nil {
		return runtime.Attachment{}, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if err := f.check(spec); err != nil {
		return runtime.Attachment{}, err
	}

	existing, ok := f.attached[spec.ID]
	if ok && slices.Equal(existing.spec.Ports, spec.Ports) && existing.spec.Gang.Equal(spec.Gang) {
		return existing.Attachment, nil
	}

	// An attachment keeps its address when its spec changes.
	address := existing.Address
	if address == "" {
		var err error
		address, err = f.freeAddress()
		if err != nil {
			return runtime.Attachment{}, err
		}
	}

	attachment, err := f.write(spec, address)
	if err != nil {
		return runtime.Attachment{}, err
	}

	spec.Ports = slices.Clone(spec.Ports)
	f.attached[spec.ID] = fakeAttachment{spec, attachment}
	return attachment, nil
}

// check validates spec, and makes sure that its host ports are free.
func (f *FakeNetworks) check(spec runtime.NetworkSpec) error {
	if !validNetworkID(spec.ID) {
		return fmt.Errorf("network ID %q: %w", spec.ID, runtime.ErrInvalid)
	}

	for i, port := range spec.Ports {
		sameHostPort := func(other runtime.PublishedPort) bool { return other.HostPort == port.HostPort }

		address, err := netip.ParseAddr(port.HostIP)
		valid := err == nil && address.Is4() && validPort(port.HostPort) && validPort(port.Container)
		duplicate := slices.ContainsFunc(spec.Ports[:i], sameHostPort)
		if !valid || duplicate {
			return fmt.Errorf("port %+v of network %s: %w", port, spec.ID, runtime.ErrInvalid)
		}

		if f.taken[port.HostPort] {
			return fmt.Errorf("port %d: %w", port.HostPort, runtime.ErrPortTaken)
		}
		for id, other := range f.attached {
			if id != spec.ID && slices.ContainsFunc(other.spec.Ports, sameHostPort) {
				return fmt.Errorf("port %d is already published for %s: %w", port.HostPort, id, runtime.ErrPortTaken)
			}
		}
	}
	return nil
}

// maxNetworkID is the length of the longest network ID that Attach accepts.
const maxNetworkID = 76

func validNetworkID(id string) bool {
	if id == "" || len(id) > maxNetworkID {
		return false
	}
	onlyDots := strings.Trim(id, ".") == ""
	return !onlyDots && !strings.ContainsAny(id, "/ \n")
}

func validPort(port int) bool { return port >= 1 && port <= 65535 }

// freeAddress returns an unused address. The network address, the host's address and the
// broadcast address are reserved.
func (f *FakeNetworks) freeAddress() (string, error) {
	used := map[string]bool{}
	for _, a := range f.attached {
		used[a.Address] = true
	}

	hostAddress := f.subnet.Masked().Addr().Next()
	for address := hostAddress.Next(); f.subnet.Contains(address.Next()); address = address.Next() {
		if !used[address.String()] {
			return address.String(), nil
		}
	}
	return "", fmt.Errorf("network %s: %w", f.subnet, runtime.ErrNoAddress)
}

// write creates the files of an attachment.
func (f *FakeNetworks) write(spec runtime.NetworkSpec, address string) (runtime.Attachment, error) {
	dir := filepath.Join(f.dir, spec.ID)
	a := runtime.Attachment{
		NetNS:      filepath.Join(dir, "netns"),
		Address:    address,
		ResolvConf: filepath.Join(dir, "resolv.conf"),
		Hosts:      filepath.Join(dir, "hosts"),
	}

	if err := os.MkdirAll(dir, 0o755); err != nil { // #nosec G301 -- mounted into containers
		return runtime.Attachment{}, err
	}

	files := map[string]string{
		a.NetNS:      "",
		a.ResolvConf: "nameserver 192.0.2.53\n",
		a.Hosts:      "127.0.0.1\tlocalhost\n" + address + "\t" + spec.Hostname + "\n",
	}
	for path, text := range files {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil { // #nosec G306 -- mounted into containers
			return runtime.Attachment{}, err
		}
	}
	return a, nil
}

// SetClosedPorts implements runtime.Networks.
func (f *FakeNetworks) SetClosedPorts(ctx context.Context, id string, hostPorts []int) error {
	if err := f.enter(ctx, "SetClosedPorts"); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	a, ok := f.attached[id]
	if !ok {
		return fmt.Errorf("network %s: %w", id, runtime.ErrNotFound)
	}

	a.spec.Ports = slices.Clone(a.spec.Ports) // callers of Attached may hold the old slice
	for i, port := range a.spec.Ports {
		a.spec.Ports[i].Closed = slices.Contains(hostPorts, port.HostPort)
	}
	f.attached[id] = a
	return nil
}

// Detach implements runtime.Networks.
func (f *FakeNetworks) Detach(ctx context.Context, id string) error {
	if err := f.enter(ctx, "Detach"); err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if _, ok := f.attached[id]; !ok {
		return nil
	}
	delete(f.attached, id)
	return os.RemoveAll(filepath.Join(f.dir, id))
}

// List implements runtime.Networks.
func (f *FakeNetworks) List(ctx context.Context) ([]string, error) {
	if err := f.enter(ctx, "List"); err != nil {
		return nil, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.attached)), nil
}

// Dial implements runtime.Networks. It calls the function passed to SetDial if there is one, and
// otherwise connects to a server started with Serve.
func (f *FakeNetworks) Dial(ctx context.Context, id string, port int) (net.Conn, error) {
	if err := f.enter(ctx, "Dial"); err != nil {
		return nil, err
	}

	f.mu.Lock()
	_, ok := f.attached[id]
	dial := f.dial
	handle := f.served[fakePort{id, port}]
	f.mu.Unlock()

	switch {
	case !ok:
		return nil, fmt.Errorf("network %s: %w", id, runtime.ErrNotFound)
	case dial != nil:
		return dial(ctx, id, port)
	case handle == nil:
		return nil, fmt.Errorf("dial 127.0.0.1:%d in network %s: %w", port, id, syscall.ECONNREFUSED)
	}

	ours, theirs := net.Pipe()
	go handle(theirs)
	return ours, nil
}

// PingGang implements runtime.Networks. It returns immediately, with the failures configured by
// SetUnreachable and SetPathMTU.
func (f *FakeNetworks) PingGang(
	ctx context.Context, id string, hostMTUs map[int]int, _ time.Duration,
) ([]runtime.UnreachableRank, error) {
	if err := f.enter(ctx, "PingGang"); err != nil {
		return nil, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	gang := f.attached[id].spec.Gang
	if gang == nil {
		return nil, fmt.Errorf("look up gang for network %s: %w", id, runtime.ErrNotFound)
	}

	var unreachable []runtime.UnreachableRank
	for rank := range gang.Ranks {
		if rank == gang.Rank {
			continue
		}

		mtu := min(hostMTUs[gang.Rank], hostMTUs[rank])
		switch {
		case slices.Contains(f.unreachable, rank):
			unreachable = append(unreachable, runtime.UnreachableRank{Rank: rank})
		case f.pathMTU > 0 && mtu > f.pathMTU:
			unreachable = append(unreachable, runtime.UnreachableRank{Rank: rank, DroppedMTU: mtu})
		}
	}
	return unreachable, nil
}

// Repair implements runtime.Networks.
func (f *FakeNetworks) Repair(ctx context.Context) ([]string, error) {
	if err := f.enter(ctx, "Repair"); err != nil {
		return nil, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	missing := f.missing
	f.missing = nil
	return missing, nil
}
