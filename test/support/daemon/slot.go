package daemon

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"berth/runtime/containerd/cgroup"
)

// slot is a number that is unique among the test daemons running on this host. A daemon's names, subnet and published
// ports are derived from its slot, so several test packages can run at the same time.
type slot int

const (
	slots = 500

	// All ports stay below 30000, where the default range of berthd starts.
	firstPort    = 20000
	portsPerSlot = 20
)

// claimSlot claims a free slot by locking a file named after it. The slot is free again after the test, or when this
// process exits.
func claimSlot(t *testing.T) slot {
	t.Helper()
	const dir = "/tmp/berth-test-slots"
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}

	// Start at a different slot each time, because connections to the last daemon's ports may stay open for minutes.
	start := os.Getpid() + int(daemons.Add(1))
	for i := range slots {
		s := slot((start + i) % slots)
		file, err := os.OpenFile(filepath.Join(dir, strconv.Itoa(int(s))), os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { file.Close() })

		locked := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil
		if locked && s.isClean() {
			return s
		}
	}

	t.Fatalf("all %d slots are in use or have bridges or cgroups left by killed tests", slots)
	return 0
}

// isClean reports whether the slot has no leftovers from a killed test, which the next test would be blamed for.
func (s slot) isClean() bool {
	_, err := os.Stat("/sys/class/net/" + s.bridge())
	if !errors.Is(err, os.ErrNotExist) {
		return false
	}
	cgroups := cgroup.Host().Dirs(CgroupParent() + "/" + s.name())
	return len(cgroups) == 0
}

func (s slot) name() string   { return fmt.Sprintf("test%d", s) }
func (s slot) bridge() string { return "berth" + s.name() }

// subnet returns the slot's own /24 within slotNetwork.
func (s slot) subnet() string {
	const slotsPerBlock = 250 // each half of the /15 holds this many /24 subnets
	base := slotNetwork().Addr().As4()
	secondOctet := int(base[1]) + int(s)/slotsPerBlock
	thirdOctet := 1 + int(s)%slotsPerBlock
	return fmt.Sprintf("%d.%d.%d.0/24", base[0], secondOctet, thirdOctet)
}

// slotNetwork returns the network that contains the subnets of all slots. It picks the first candidate that doesn't
// overlap this machine's routes, such as a VPN's route to 10.0.0.0/8. No slot uses the network's first /24, because
// berth gives addresses in 198.18.0.0/24 to gangs (jobs that span several containers).
var slotNetwork = sync.OnceValue(func() netip.Prefix {
	candidates := []string{"10.212.0.0/15", "172.30.0.0/15", "198.18.0.0/15"}
	routes := foreignRoutes()
	for _, text := range candidates {
		network := netip.MustParsePrefix(text)
		if !slices.ContainsFunc(routes, network.Overlaps) {
			return network
		}
	}
	return netip.MustParsePrefix(candidates[0]) // berthd reports the overlap
})

// foreignRoutes returns the networks that this machine routes, except for default routes and the bridges of slots.
func foreignRoutes() (networks []netip.Prefix) {
	// A shorter prefix counts as a default route, because VPNs replace the default route with two /1 routes.
	const minBits = 8

	// Ignore an error from ip. At worst we miss an overlap, which berthd then reports.
	listing, _ := exec.Command("ip", "-4", "route", "show", "table", "all").Output()
	for line := range strings.Lines(string(listing)) {
		destination, _, _ := strings.Cut(line, " ")
		network, err := netip.ParsePrefix(destination)
		if err == nil && network.Bits() >= minBits && !strings.Contains(line, " dev berthtest") {
			networks = append(networks, network)
		}
	}
	return networks
}

// gangPort returns the UDP port for the VXLAN traffic within gangs. Each daemon needs its own port, because different
// clusters use the same VXLAN network identifiers.
func (s slot) gangPort() string { return strconv.Itoa(firstPort + int(s)) }

// ports returns the slot's range for published container ports, such as "20000-20019".
func (s slot) ports() string {
	first := firstPort + portsPerSlot*int(s)
	return fmt.Sprintf("%d-%d", first, first+portsPerSlot-1)
}
