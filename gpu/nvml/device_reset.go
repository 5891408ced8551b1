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

// resetProgram resets GPUs. NVML has no public function for a reset.
const resetProgram = "nvidia-smi"

// resetTimeout limits a reset, and each of the two steps that follow: restoring the persistence mode, and listing the GPUs.
const resetTimeout = 5 * time.Minute

var errResetHangs = errors.New(resetProgram + " timed out")

// fabricPrograms has the names, as the kernel shortens them, of the programs that keep the NVLinks of all GPUs working.
// These programs stay during a reset: on Ampere, a GPU behind NVSwitches can be reset alone only while the fabric manager runs.
var fabricPrograms = []string{fabricManagerName, "nvidia-imex"}

// FindOpeners implements [gpu.Driver]. NVML lists only processes that compute or draw, but each open file of a GPU
// prevents a reset.
func (d *Driver) FindOpeners(gpus []gpu.Info) (pids []int, err error) {
	proc := filepath.Join(d.cfg.Root, "proc")
	entries, err := os.ReadDir(proc)
	if err != nil {
		return nil, err
	}

	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || !hasOpened(filepath.Join(proc, entry.Name()), gpus) || d.isChild(pid) {
			continue
		}
		if name, err := os.ReadFile(filepath.Join(proc, entry.Name(), "comm")); err == nil && !slices.Contains(fabricPrograms, strings.TrimSpace(string(name))) {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

// hasOpened reports whether the process with a directory in /proc has opened one of the GPUs. hasOpened compares
// names, because stat would hang on a file of a dead NFS server.
func hasOpened(dir string, gpus []gpu.Info) bool {
	files, _ := os.ReadDir(filepath.Join(dir, "fd")) // error ignored: the process has ended
	for _, file := range files {
		target, _ := os.Readlink(filepath.Join(dir, "fd", file.Name()))
		if slices.ContainsFunc(gpus, func(g gpu.Info) bool { return deviceNode(g.Minor).Path == strings.TrimSuffix(target, " (deleted)") }) {
			return true
		}
	}
	return false
}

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

// Reset implements [gpu.Driver]. It first ends berthd's child processes that call NVML: they have all GPUs open, which
// would prevent the reset.
func (d *Driver) Reset(ctx context.Context, gpus []gpu.Info) error {
	d.suspendChildren(ctx)
	err := resetGPUs(ctx, gpus, resetTimeout)
	d.mu.Lock()
	d.resetting = false
	d.devices.filter.Retry()
	for _, answer := range d.slow.answers { // an answer from before the reset would bring back the fault
		answer.at = time.Time{}
	}

	for _, g := range gpus {
		if f := d.devices.failed[g.Index]; err == nil && f != nil && f.fault != (gpu.Fault{}) {
			d.devices.markRecovered(g.Index) // the next child finds out whether the GPU answers
		}
	}
	d.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, resetTimeout)
	defer cancel()

	for range 2 { // the first list may have begun during the reset
		if listed, err := d.startListing(); err == nil {
			select {
			case <-listed:
			case <-ctx.Done():
			}
		}
	}
	return err
}

// suspendChildren ends all processes that call NVML, and prevents new processes. A process that hangs in the driver may never
// exit. Then the reset fails with an error of nvidia-smi.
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

// resetGPUs resets GPUs with one command. The persistence mode counts as a user of a GPU, also without its daemon, so
// the mode is off during the reset. No GPU of the host is monitored meanwhile. To keep this time short, all calls up to
// the reset share one timeout. The end of ctx interrupts no reset that has begun.
func resetGPUs(ctx context.Context, gpus []gpu.Info, timeout time.Duration) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	base := context.WithoutCancel(ctx)
	ctx, cancel := context.WithTimeout(base, timeout)
	defer cancel()

	var uuids, persistent []string
	for _, g := range gpus {
		uuids = append(uuids, g.UUID)
		// Errors are ignored: a broken GPU may answer nothing but the reset.
		if mode, _ := runResetProgram(ctx, "--query-gpu=persistence_mode", "--format=csv,noheader", "-i", g.UUID); mode == "Enabled" {
			_, _ = runResetProgram(ctx, "-pm", "0", "-i", g.UUID)
			persistent = append(persistent, g.UUID)
		}
	}

	_, err := runResetProgram(ctx, "--gpu-reset", "-i", strings.Join(uuids, ","))
	ctx, cancel = context.WithTimeout(base, timeout)
	defer cancel()

	for _, uuid := range persistent {
		_, _ = runResetProgram(ctx, "-pm", "1", "-i", uuid)
	}
	return err
}

// runResetProgram returns the output of resetProgram in one line. The call returns at the end of ctx even if the
// program hangs in the driver and can't be killed.
func runResetProgram(ctx context.Context, args ...string) (string, error) {
	var output []byte
	ended := make(chan error, 1)
	go func() {
		var err error
		output, err = exec.CommandContext(ctx, resetProgram, args...).CombinedOutput() // #nosec G204 -- UUIDs from the driver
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
