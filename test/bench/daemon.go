package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

var (
	restarts   = sized(5, 1)
	idleSettle = sized(20*time.Second, 0)
	idleWatch  = sized(30*time.Second, time.Second)
)

// measureFirstLeader restarts berthd on its data directory and measures the time until /readyz
// succeeds, which needs a leader.
func (h *host) measureFirstLeader(ctx context.Context) ([]result, error) {
	var times []time.Duration
	for range restarts {
		if err := h.stopDaemon(); err != nil {
			return nil, err
		}
		took, err := h.startDaemon(ctx)
		if err != nil {
			return nil, err
		}
		times = append(times, took)
	}
	return []result{newResult("Time from starting berthd until `/readyz` succeeds", median(times)/1000, "s").atMost(1)}, nil
}

// measureIdle measures the memory and the processor time of an idle berthd, first with
// simulated GPUs and then with the same number of GPUs through NVML.
func (h *host) measureIdle(ctx context.Context) ([]result, error) {
	simulated, err := h.idle(ctx)
	if err != nil {
		return nil, err
	}
	if err := h.changeToNVML(ctx); err != nil {
		return nil, err
	}
	driver, err := h.idle(ctx)
	if err != nil {
		return nil, err
	}
	if driver.processes != 2 {
		return nil, fmt.Errorf("berthd and its NVML child process are %d processes, want 2", driver.processes)
	}
	return []result{
		newResult("Idle memory usage of berthd", simulated.mib, "MiB").atMost(60),
		newResult("… excluding program code that the kernel can page out", simulated.privateMiB, "MiB"),
		newResult("Idle CPU usage of berthd", simulated.percent, "% of a core").atMost(0.5),
		newResult("Idle memory usage of berthd and the NVML helper", driver.mib, "MiB").atMost(60),
		newResult("… both processes, excluding program code that the kernel can page out", driver.privateMiB, "MiB"),
		newResult("Idle CPU usage of berthd and the NVML helper", driver.percent, "% of a core").atMost(0.5),
	}, nil
}

// idleness has the resources that berthd and its child processes use together.
type idleness struct {
	processes                int
	mib, privateMiB, percent float64
}

func (h *host) idle(ctx context.Context) (idleness, error) {
	if err := h.leaveAlone(ctx, idleSettle); err != nil {
		return idleness{}, err
	}
	pids, err := h.processes()
	if err != nil {
		return idleness{}, err
	}
	use := idleness{processes: len(pids)}
	var before, after time.Duration
	for _, pid := range pids {
		mib, err := memory(pid)
		private, privateErr := memoryOfKind(pid, "Pss_Anon")
		used, timeErr := cpuTime(pid)
		if err := errors.Join(err, privateErr, timeErr); err != nil {
			return idleness{}, err
		}
		use.mib, use.privateMiB = use.mib+mib, use.privateMiB+private
		before += used
	}
	began := time.Now()
	if err := h.leaveAlone(ctx, idleWatch); err != nil {
		return idleness{}, err
	}
	for _, pid := range pids {
		used, err := cpuTime(pid)
		if err != nil {
			return idleness{}, err
		}
		after += used
	}
	use.percent = 100 * (after - before).Seconds() / time.Since(began).Seconds()
	return use, nil
}

func (h *host) leaveAlone(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-h.ended:
		return h.exitError()
	}
}

// processes returns the IDs of berthd and its child processes.
func (h *host) processes() ([]int, error) {
	pids := []int{h.daemon.Process.Pid}
	lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pids[0]))
	if err != nil {
		return nil, err
	}
	for _, path := range lists {
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) { // the thread has ended
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, field := range strings.Fields(string(text)) {
			pid, err := strconv.Atoi(field)
			if err != nil {
				return nil, err
			}
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

// memory returns the proportional set size (PSS) of a process in MiB: a page that two processes
// share counts half for each. berthd and its child processes run the same program, so the sum
// of their resident sizes would count the program twice.
func memory(pid int) (float64, error) { return memoryOfKind(pid, "Pss") }

// memoryOfKind returns a line of /proc/PID/smaps_rollup in MiB.
func memoryOfKind(pid int, kind string) (float64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		var kib float64
		if n, _ := fmt.Sscanf(line, kind+": %f kB", &kib); n == 1 {
			return kib / 1024, nil
		}
	}
	return 0, fmt.Errorf("the memory of process %d isn't known: %s", pid, text)
}

// cpuTime returns the processor time that a process has used since its start.
func cpuTime(pid int) (time.Duration, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// The process name may have spaces and ends with the last parenthesis.
	fields := strings.Fields(string(text[strings.LastIndex(string(text), ")")+1:]))
	const userTicks, systemTicks, perSecond = 11, 12, 100
	user, err := strconv.Atoi(fields[userTicks])
	system, err2 := strconv.Atoi(fields[systemTicks])
	return time.Duration(user+system) * time.Second / perSecond, errors.Join(err, err2)
}
