// Package hosts simulates multiple hosts on this machine. Each is a network namespace with a real berthd and
// containerd, a data directory, a cgroup and simulated GPUs. Tests can inject network faults between them. Everything
// is cleaned up afterward.
package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Config configures a Rack. Bin is required.
type Config struct {
	Bin string // folder with berthd, berth and berth-helper
	// ServersOnly is the number of hosts without containerd, counted from the first host. These
	// hosts serve the API and vote, and run no containers. Their data directories are on small
	// file systems in memory, which a test can fill.
	ServersOnly int
	GPUs        string // simulated GPUs of each host; default: A100-SXM4-80GB:2
	// WithDriver gives each host with containerd an NVIDIA driver in place of simulated GPUs; see Host.Driver.
	WithDriver bool
	Options    []string // more options of each berthd, such as --gpu-sharing=timeslice
	// RealGPUs gives the hosts the GPUs and the NVIDIA driver of this machine.
	RealGPUs bool
	// OwnDisks gives each host an ext4 disk for Host.CutPower. It can't be combined with ServersOnly or WithDriver.
	OwnDisks bool
}

// Rack is a set of hosts on one switch. Its methods may be called by any goroutine.
type Rack struct {
	Hosts []*Host

	config Config
	dir    string
	mu     sync.Mutex // for the rules of the switch
}

// namePrefix is followed by the process id and a random number in the names of everything that a Rack creates on
// this machine: a folder in /tmp, namespaces and cgroups. So the remains of one Rack never disturb another Rack.
const namePrefix = "berth-hosts-"

// New creates 1 to 250 hosts and starts no berthd. First it removes what killed test processes
// have left on this machine. The caller must call Clear at the end, even after an error.
func New(ctx context.Context, c Config, n int) (*Rack, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("network namespaces and containers need root")
	}

	bin, err := filepath.Abs(c.Bin)
	if err != nil {
		return nil, err
	}

	c.Bin = bin
	if err := clearAbandoned(ctx, c); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}

	dir, err := os.MkdirTemp("/tmp", fmt.Sprintf("%s%d-", namePrefix, os.Getpid()))
	if err != nil {
		return nil, err
	}

	r := &Rack{config: c, dir: dir}
	if err := r.makeSwitch(ctx); err != nil {
		return r, err
	}

	for i := range n {
		h := r.host(i + 1)
		r.Hosts = append(r.Hosts, h)
		if err := h.create(ctx); err != nil {
			return r, err
		}
	}
	return r, nil
}

func (r *Rack) host(number int) *Host {
	h := &Host{
		Name:       "host-" + strconv.Itoa(number),
		rack:       r,
		number:     number,
		serverOnly: number <= r.config.ServersOnly,
		dir:        filepath.Join(r.dir, strconv.Itoa(number)),
	}
	h.driver = Driver{dir: filepath.Join(h.dir, "driver"), host: number - 1, version: driverVersion}
	return h
}

// name returns a name for an object of this rack, unique on this machine.
func (r *Rack) name(suffix string) string { return filepath.Base(r.dir) + "-" + suffix }

// cleanupTimeout is how long killed processes may take to disappear on a busy machine.
const cleanupTimeout = time.Minute

// Clear ends all processes on the hosts and removes the hosts. It returns an error that names
// everything that is left.
func (r *Rack) Clear(ctx context.Context) error {
	var errs []error
	for _, h := range r.Hosts {
		h.Kill()
	}

	for _, h := range r.Hosts {
		errs = append(errs, h.clear(ctx))
	}

	errs = append(errs, endNamespace(r.name("switch")), UnmountBelow(r.dir), os.RemoveAll(r.dir))
	left := r.Leftovers()
	for end := time.Now().Add(cleanupTimeout); len(left) > 0 && time.Now().Before(end); left = r.Leftovers() {
		time.Sleep(retryInterval) // killed processes may still be there
	}

	if len(left) > 0 {
		errs = append(errs, fmt.Errorf("left on this machine: %s", strings.Join(left, ", ")))
	}
	return errors.Join(errs...)
}

// clearAbandoned clears the racks of test processes that have ended.
func clearAbandoned(ctx context.Context, c Config) error {
	dirs, err := filepath.Glob("/tmp/" + namePrefix + "*")
	if err != nil {
		return err
	}

	for _, dir := range dirs {
		owner, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(dir), namePrefix), "-")
		pid, err := strconv.Atoi(owner)
		if err != nil || syscall.Kill(pid, 0) == nil {
			continue
		}

		old := &Rack{config: c, dir: dir}
		hosts, err := filepath.Glob(filepath.Join(dir, "[1-9]*"))
		if err != nil {
			return err
		}

		for _, h := range hosts {
			number, _ := strconv.Atoi(filepath.Base(h))
			old.Hosts = append(old.Hosts, old.host(number))
		}

		if err := old.Clear(ctx); err != nil {
			return fmt.Errorf("clear what process %d has left: %w", pid, err)
		}
	}
	return nil
}

// Leftovers names everything of the rack that exists on this machine.
func (r *Rack) Leftovers() []string {
	name := filepath.Base(r.dir)
	var left []string
	for _, pattern := range []string{"/tmp/" + name, "/run/netns/" + name + "-*", "/sys/fs/cgroup/" + name + "-*", "/sys/fs/cgroup/*/" + name + "-*"} {
		all, _ := filepath.Glob(pattern) // the pattern is valid
		left = append(left, all...)
	}

	mounts, _ := os.ReadFile("/proc/self/mountinfo") // always exists
	for line := range strings.Lines(string(mounts)) {
		if fields := strings.Fields(line); strings.Contains(line, name) {
			left = append(left, "mount "+fields[4])
		}
	}

	for _, file := range LoopFiles(r.dir) {
		left = append(left, "loop device of "+file)
	}

	for _, pid := range processes(func(dir string) bool {
		line, _ := os.ReadFile(filepath.Join(dir, "cmdline"))
		groups, _ := os.ReadFile(filepath.Join(dir, "cgroup"))
		return strings.Contains(string(line), name) || strings.Contains(string(groups), name)
	}) {
		left = append(left, "process "+strconv.Itoa(pid))
	}

	slices.Sort(left)
	return left
}

// processes returns the ids of the processes for whose folder in /proc wanted returns true.
func processes(wanted func(dir string) bool) []int {
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	var pids []int
	for _, dir := range dirs {
		if pid, err := strconv.Atoi(filepath.Base(dir)); err == nil && pid != os.Getpid() && wanted(dir) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// KillProcesses kills the processes for whose folder in /proc wanted returns true, and waits for their end.
func KillProcesses(wanted func(dir string) bool) error {
	for until := time.Now().Add(cleanupTimeout); ; time.Sleep(retryInterval / 5) {
		pids := processes(wanted)
		if len(pids) == 0 {
			return nil
		}
		if time.Now().After(until) {
			return fmt.Errorf("processes %v don't end", pids)
		}

		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL) // fails if the process has just ended
		}
	}
}

// runCommand runs a program of this machine and returns its output.
func runCommand(ctx context.Context, stdin string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), nil
}
