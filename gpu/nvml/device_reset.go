package nvml

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"berth/gpu"
)

// resetProgram is the program that resets GPUs. NVML has no public function for that.
const resetProgram = "nvidia-smi"

// resetTimeout limits the reset, and each of the two steps after it: restoring persistence mode and listing the GPUs.
const resetTimeout = 5 * time.Minute

var errResetHangs = errors.New(resetProgram + " timed out")

// fabricPrograms lists the programs that keep the NVLinks between GPUs working, by the truncated names that the kernel
// reports. FindOpeners ignores them, because they must keep running during a reset: on Ampere, a GPU behind NVSwitches
// can be reset on its own only while the fabric manager is running.
var fabricPrograms = []string{fabricManagerName, "nvidia-imex"}

// FindOpeners implements [gpu.Driver]. It returns the PIDs of the processes that would block a reset of the GPUs. Any
// open file descriptor for a GPU does that, so FindOpeners searches /proc. NVML lists only compute and graphics
// processes.
func (d *Driver) FindOpeners(gpus []gpu.Info) (pids []int, err error) {
	proc := filepath.Join(d.cfg.Root, "proc")
	entries, err := os.ReadDir(proc)
	if err != nil {
		return nil, err
	}

	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue // not a process
		}
		dir := filepath.Join(proc, entry.Name())
		if !hasGPUOpen(dir, gpus) || d.isChild(pid) {
			continue
		}

		name, err := os.ReadFile(filepath.Join(dir, "comm"))
		if err != nil {
			continue // the process has exited
		}
		if !slices.Contains(fabricPrograms, strings.TrimSpace(string(name))) {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

// hasGPUOpen reports whether the process whose /proc directory is dir has one of the GPUs open. It compares file names,
// because stat would hang on a file from a dead NFS server.
func hasGPUOpen(dir string, gpus []gpu.Info) bool {
	// The errors below mean that the process has exited or closed the file.
	files, _ := os.ReadDir(filepath.Join(dir, "fd"))
	for _, file := range files {
		target, _ := os.Readlink(filepath.Join(dir, "fd", file.Name()))
		target = strings.TrimSuffix(target, " (deleted)")
		for _, g := range gpus {
			if deviceNode(g.Minor).Path == target {
				return true
			}
		}
	}
	return false
}

// isChild reports whether pid is one of the child processes that call NVML for d.
func (d *Driver) isChild(pid int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.processes {
		if c.pid() == pid {
			return true
		}
	}
	return false
}

// Reset implements [gpu.Driver]. It first kills berthd's own NVML child processes, because they have every GPU open
// and would block the reset.
func (d *Driver) Reset(ctx context.Context, gpus []gpu.Info) error {
	d.suspendChildren(ctx)
	resetErr := resetGPUs(ctx, gpus, resetTimeout)

	// Resume monitoring whether or not the reset worked, and give GPUs that reported impossible values another chance.
	d.mu.Lock()
	d.resetting = false
	d.devices.filter.Retry()
	for _, answer := range d.slow.answers {
		answer.at = time.Time{} // expire it, because a cached answer from before the reset would bring the fault back
	}
	if resetErr == nil {
		for _, g := range gpus {
			f := d.devices.failed[g.Index]
			if f != nil && f.hasFault() {
				d.devices.markRecovered(g.Index) // the next child finds out whether the GPU really responds
			}
		}
	}
	d.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, resetTimeout)
	defer cancel()

	// Refresh the device list. Do it twice, because the first round may only join a listing that started during the
	// reset.
	for range 2 {
		listed, err := d.startListing()
		if err != nil {
			break // the Driver is closed
		}
		select {
		case <-listed:
		case <-ctx.Done():
		}
	}
	return resetErr
}

// suspendChildren kills all NVML child processes, and keeps new ones from starting. A process that's stuck in the
// driver may never exit, in which case nvidia-smi will fail to reset the GPU.
func (d *Driver) suspendChildren(ctx context.Context) {
	d.mu.Lock()
	d.resetting = true
	d.replaceChild()
	processes := slices.Collect(maps.Keys(d.processes))
	d.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, d.cfg.HangTimeout)
	defer cancel()

	for _, c := range processes {
		c.kill(errReplaced)
	}

	for _, c := range processes {
		select {
		case <-c.exited:
		case <-ctx.Done():
		}
	}
}

// resetGPUs resets the GPUs with a single command. Persistence mode keeps a GPU in use even if nvidia-persistenced
// isn't running, so resetGPUs turns the mode off for the reset.
//
// None of the host's GPUs are monitored in the meantime. To keep that gap short, all calls up to and including the
// reset share one timeout. Canceling ctx doesn't interrupt a reset that has started.
func resetGPUs(ctx context.Context, gpus []gpu.Info, timeout time.Duration) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	detached := context.WithoutCancel(ctx)
	ctx, cancel := context.WithTimeout(detached, timeout)
	defer cancel()

	var uuids, persistent []string
	for _, g := range gpus {
		uuids = append(uuids, g.UUID)

		// Ignore errors, because a broken GPU may respond to nothing but the reset.
		mode, _ := runResetProgram(ctx, "--query-gpu=persistence_mode", "--format=csv,noheader", "-i", g.UUID)
		if mode == "Enabled" {
			_, _ = runResetProgram(ctx, "-pm", "0", "-i", g.UUID)
			persistent = append(persistent, g.UUID)
		}
	}

	_, resetErr := runResetProgram(ctx, "--gpu-reset", "-i", strings.Join(uuids, ","))

	// Restore persistence mode even if the reset failed. This is best effort, and doesn't affect the result.
	ctx, cancel = context.WithTimeout(detached, timeout)
	defer cancel()
	for _, uuid := range persistent {
		_, _ = runResetProgram(ctx, "-pm", "1", "-i", uuid)
	}
	return resetErr
}

// runResetProgram runs resetProgram, and returns its output as a single line. It returns when ctx is done, even if the
// program is stuck in the driver and can't be killed.
func runResetProgram(ctx context.Context, args ...string) (string, error) {
	var output []byte
	ended := make(chan error, 1)
	go func() {
		cmd := exec.CommandContext(ctx, resetProgram, args...) // #nosec G204 -- UUIDs from the driver
		var err error
		output, err = cmd.CombinedOutput()
		ended <- err
	}()

	select {
	case <-ctx.Done():
		return "", errResetHangs
	case err := <-ended:
		text := strings.Join(strings.Fields(string(output)), " ")
		switch {
		case err != nil && ctx.Err() != nil:
			return "", errResetHangs
		case errors.Is(err, exec.ErrNotFound):
			return "", fmt.Errorf("%s isn't installed on the node (on Debian: apt install nvidia-smi)", resetProgram)
		case err != nil:
			return "", fmt.Errorf("%s %s failed (%w): %.400q", resetProgram, args[0], err, text)
		}
		return text, nil
	}
}
