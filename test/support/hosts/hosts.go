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
	// Bin is the directory that contains berthd, berth and berth-helper.
	Bin string
	// ServersOnly is the number of hosts without containerd, counting from the first. These hosts serve the API and
	// vote, but run no containers. Their data directories are small in-memory filesystems that a test can fill.
	ServersOnly int
	// GPUs describes each host's simulated GPUs. It defaults to "A100-SXM4-80GB:2".
	GPUs string
	// WithDriver gives each host that has containerd a stub NVIDIA driver instead of simulated GPUs. Host.Driver
	// controls it.
	WithDriver bool
	// Options are extra command-line options for every berthd, such as --gpu-sharing=timeslice.
	Options []string
	// RealGPUs gives the hosts this machine's GPUs and NVIDIA driver.
	RealGPUs bool
	// OwnDisks gives each host an ext4 disk for Host.CutPower. It can't be combined with ServersOnly or WithDriver.
	OwnDisks bool
}

// Rack is a set of simulated hosts that are connected by one virtual network switch. Its methods are safe for
// concurrent use.
type Rack struct {
	Hosts []*Host

	config Config
	dir    string
	mu     sync.Mutex // guards the switch's nftables rules
}

// namePrefix starts the name of everything that a Rack creates on this machine: a directory in /tmp, namespaces and
// cgroups. The test process's PID and a random number follow the prefix, so that one Rack's leftovers never interfere
// with another Rack.
const namePrefix = "berth-hosts-"

// New creates n hosts, from 1 to 250, without starting berthd on them. It first removes anything that killed test
// processes have left on this machine. The caller must call Clear when done, even if New also returns an error.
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

// host returns the Host with the given number, counting from 1. It doesn't create anything on this machine.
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

// name returns a name, unique on this machine, for one of the rack's objects.
func (r *Rack) name(suffix string) string { return filepath.Base(r.dir) + "-" + suffix }

// cleanupTimeout is how long killed processes may take to disappear on a busy machine.
const cleanupTimeout = time.Minute

// Clear kills all processes on the hosts and removes the hosts. If anything is left behind, the error lists it.
func (r *Rack) Clear(ctx context.Context) error {
	for _, h := range r.Hosts {
		h.Kill()
	}

	var errs []error
	for _, h := range r.Hosts {
		errs = append(errs, h.clear(ctx))
	}
	errs = append(errs, deleteNamespace(r.name("switch")), UnmountBelow(r.dir), os.RemoveAll(r.dir))

	// Killed processes can take a while to disappear.
	left := r.Leftovers()
	deadline := time.Now().Add(cleanupTimeout)
	for len(left) > 0 && time.Now().Before(deadline) {
		time.Sleep(retryInterval)
		left = r.Leftovers()
	}

	if len(left) > 0 {
		errs = append(errs, fmt.Errorf("left on this machine: %s", strings.Join(left, ", ")))
	}
	return errors.Join(errs...)
}

// clearAbandoned clears the racks of test processes that have exited.
func clearAbandoned(ctx context.Context, c Config) error {
	dirs, err := filepath.Glob("/tmp/" + namePrefix + "*")
	if err != nil {
		return err
	}

	for _, dir := range dirs {
		suffix := strings.TrimPrefix(filepath.Base(dir), namePrefix)
		owner, _, _ := strings.Cut(suffix, "-")
		pid, err := strconv.Atoi(owner)
		if err != nil {
			continue
		}
		// Signal 0 only checks whether the process exists.
		if err := syscall.Kill(pid, 0); err == nil {
			continue // the owner is still running
		}

		abandoned := &Rack{config: c, dir: dir}
		hostDirs, err := filepath.Glob(filepath.Join(dir, "[1-9]*"))
		if err != nil {
			return err
		}

		for _, hostDir := range hostDirs {
			number, _ := strconv.Atoi(filepath.Base(hostDir)) // host directories are named by number
			abandoned.Hosts = append(abandoned.Hosts, abandoned.host(number))
		}

		if err := abandoned.Clear(ctx); err != nil {
			return fmt.Errorf("clear what process %d has left: %w", pid, err)
		}
	}
	return nil
}

// Leftovers lists everything belonging to the rack that still exists on this machine.
func (r *Rack) Leftovers() []string {
	name := filepath.Base(r.dir)
	var left []string

	patterns := []string{
		"/tmp/" + name,
		"/run/netns/" + name + "-*",
		"/sys/fs/cgroup/" + name + "-*",
		"/sys/fs/cgroup/*/" + name + "-*",
	}
	for _, pattern := range patterns {
		paths, _ := filepath.Glob(pattern) // the pattern is valid
		left = append(left, paths...)
	}

	mounts, _ := os.ReadFile("/proc/self/mountinfo") // always exists
	for line := range strings.Lines(string(mounts)) {
		if strings.Contains(line, name) {
			mountPoint := strings.Fields(line)[4]
			left = append(left, "mount "+mountPoint)
		}
	}

	for _, file := range LoopFiles(r.dir) {
		left = append(left, "loop device of "+file)
	}

	inRack := func(dir string) bool {
		// Both files read as empty if the process has just exited.
		line, _ := os.ReadFile(filepath.Join(dir, "cmdline"))
		groups, _ := os.ReadFile(filepath.Join(dir, "cgroup"))
		return strings.Contains(string(line), name) || strings.Contains(string(groups), name)
	}
	for _, pid := range processes(inRack) {
		left = append(left, "process "+strconv.Itoa(pid))
	}

	slices.Sort(left)
	return left
}

// processes returns the PIDs of the processes, other than this one, for which match returns true. The argument to match
// is the process's directory in /proc.
func processes(match func(dir string) bool) []int {
	dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	var pids []int
	for _, dir := range dirs {
		pid, err := strconv.Atoi(filepath.Base(dir))
		if err != nil || pid == os.Getpid() {
			continue
		}
		if match(dir) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// KillProcesses kills the processes, other than this one, for which match returns true, and waits for them to exit. The
// argument to match is the process's directory in /proc.
func KillProcesses(match func(dir string) bool) error {
	deadline := time.Now().Add(cleanupTimeout)
	for {
		pids := processes(match)
		if len(pids) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("processes %v don't end", pids)
		}

		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL) // fails if the process has just exited
		}
		time.Sleep(retryInterval / 5)
	}
}

// runCommand runs a program on this machine and returns its combined output.
func runCommand(ctx context.Context, stdin string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), nil
}
