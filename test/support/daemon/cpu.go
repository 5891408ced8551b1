package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/containerd/cgroups/v3"

	"berth/internal/retry"
	"berth/runtime/containerd/cgroup"
)

// CPUMeter measures the CPU time of a daemon's containers, of containerd and its shims, and of every process that the
// test starts, including berthd and the client. It leaves out the test process itself, and the rest of the machine.
type CPUMeter struct {
	daemon    *Daemon
	processes string // the cgroup of everything but the containers
}

// MeterCPU starts measuring. Call it before the daemon starts, in a test that doesn't run in parallel.
func (d *Daemon) MeterCPU() *CPUMeter {
	d.T.Helper()
	m := &CPUMeter{daemon: d, processes: d.Cgroups() + "-processes"}
	if err := m.start(); err != nil {
		d.T.Fatalf("measure CPU time: %v", err)
	}
	return m
}

// start moves this process and containerd into the meter's cgroup, where their children will start too.
func (m *CPUMeter) start() error {
	v1, original, err := cgroups.ParseCgroupFileUnified("/proc/self/cgroup")
	if err != nil {
		return err
	}

	// With cgroup v1, CPU time is counted in the cpuacct hierarchy.
	root := cgroup.Host().Root
	if !cgroup.Host().Unified {
		root = filepath.Join(root, "cpuacct")
		original = v1["cpuacct"]
	}

	containerd, err := serverPID(host.containerd)
	if err != nil {
		return err
	}

	dir := filepath.Join(root, m.processes)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	m.daemon.T.Cleanup(func() {
		// A process can fork while the others are moved, so this may take several tries.
		var err error
		retry.Poll(context.Background(), 100*time.Millisecond, 10*time.Second, func() bool {
			err = removeCgroup(dir, filepath.Join(root, original))
			return err == nil
		})
		if err != nil {
			m.daemon.T.Errorf("remove the CPU meter's cgroup: %v", err)
		}
	})
	return moveProcesses(dir, os.Getpid(), containerd)
}

// removeCgroup moves the processes in the cgroup at dir to the one at destination, and removes dir.
func removeCgroup(dir, destination string) error {
	list, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	if err != nil {
		return err
	}

	for field := range strings.FieldsSeq(string(list)) {
		pid, err := strconv.Atoi(field)
		if err != nil {
			return err
		}
		if err := moveProcesses(destination, pid); err != nil {
			return err
		}
	}
	return os.Remove(dir)
}

// moveProcesses moves processes into the cgroup at dir, and skips those that have exited.
func moveProcesses(dir string, pids ...int) error {
	for _, pid := range pids {
		err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0)
		if err != nil && !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return nil
}

// serverPID returns the ID of the process that listens on a Unix socket.
func serverPID(socket string) (int, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return 0, err
	}
	defer conn.Close() //nolint:errcheck // nothing was written

	file, err := conn.File()
	if err != nil {
		return 0, err
	}
	defer file.Close()

	peer, err := syscall.GetsockoptUcred(int(file.Fd()), syscall.SOL_SOCKET, syscall.SO_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(peer.Pid), nil
}

// Measure returns the CPU time of work, including what it leaves to do in the background, such as checking an image or
// deleting a volume.
func (m *CPUMeter) Measure(work func()) time.Duration {
	m.daemon.T.Helper()
	before := m.awaitIdle()
	work()
	return m.awaitIdle() - before
}

// awaitIdle waits for a second with almost no CPU time, and returns the total from before that second.
func (m *CPUMeter) awaitIdle() (total time.Duration) {
	m.daemon.T.Helper()
	const maxIdleCPU = 30 * time.Millisecond
	m.daemon.Eventually("the daemon is idle", func(context.Context) error {
		total = m.total()
		time.Sleep(time.Second)
		if used := m.total() - total; used > maxIdleCPU {
			return fmt.Errorf("it used %s of CPU time in a second", used)
		}
		return nil
	})
	return total
}

// total returns the CPU time used so far. The test process is in the meter's cgroup, so its own time is subtracted.
func (m *CPUMeter) total() time.Duration {
	var self syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &self) // can't fail with these arguments
	own := time.Duration(self.Utime.Nano() + self.Stime.Nano())

	processes := cgroup.Host().Usage(m.processes).CPU
	containers := cgroup.Host().Usage(m.daemon.Cgroups()).CPU
	return processes + containers - own
}
