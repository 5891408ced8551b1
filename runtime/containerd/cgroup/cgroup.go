// Package cgroup measures, limits and kills a cgroup's processes. It supports cgroup v1 and v2.
package cgroup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/cgroups/v3"
	"golang.org/x/sys/unix"
)

// FS is the host's cgroup filesystem. cgroup v2 has one unified hierarchy, while cgroup v1 and hybrid mode have a
// directory for each controller.
//
// FS uses the files directly instead of asking containerd. They stay available while containerd is down, and they
// also list processes that containerd doesn't know about.
type FS struct {
	Root    string // mount point
	Unified bool   // true for cgroup v2
}

// Host returns this host's cgroup filesystem.
func Host() FS {
	return FS{Root: "/sys/fs/cgroup", Unified: cgroups.Mode() == cgroups.Unified}
}

// file returns the full path of the named file in the cgroup at path. The controller only matters with cgroup v1.
func (c FS) file(controller, path, name string) string {
	if c.Unified {
		return filepath.Join(c.Root, path, name)
	}
	return filepath.Join(c.Root, controller, path, name)
}

// Dirs returns the directories that exist for a cgroup: at most one with cgroup v2, and one per controller with v1.
func (c FS) Dirs(path string) (dirs []string) {
	if c.Unified {
		dir := filepath.Join(c.Root, path)
		if _, err := os.Stat(dir); err != nil {
			return nil
		}
		return []string{dir}
	}

	// Controllers that are mounted together appear under several names. The duplicates are harmless.
	controllers, _ := os.ReadDir(c.Root) // an unreadable root has no cgroups to list
	for _, controller := range controllers {
		dir := filepath.Join(c.Root, controller.Name(), path)
		if unix.Access(dir, unix.F_OK) == nil {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// UnifiedDir returns a cgroup's directory in the cgroup v2 hierarchy, which also exists in hybrid mode. On a host
// with only cgroup v1, the directory doesn't exist.
func (c FS) UnifiedDir(path string) string { return c.file("unified", path, "") }

// tree returns the directories of a cgroup and its descendants, with parents before their children.
func (c FS) tree(path string) (dirs []string) {
	for _, dir := range c.Dirs(path) {
		// A directory's link count is 2 if it has no subdirectories. In that case, skip listing its many files.
		var stat unix.Stat_t
		if unix.Lstat(dir, &stat) == nil && stat.Nlink == 2 {
			dirs = append(dirs, dir)
			continue
		}

		_ = filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				dirs = append(dirs, name)
			}
			return nil // ignore errors, since a cgroup can be removed during the walk
		})
	}
	return dirs
}

// Processes returns the PIDs of all live processes in the cgroup and in its descendants.
func (c FS) Processes(path string) []int {
	var pids []int
	for _, dir := range c.tree(path) {
		content, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs")) // a removed cgroup has no processes
		for line := range strings.FieldsSeq(string(content)) {
			// The kernel lists a process as PID 0 if it isn't visible in this PID namespace.
			if pid, err := strconv.Atoi(line); err == nil && pid > 0 {
				pids = append(pids, pid)
			}
		}
	}

	slices.Sort(pids)
	return slices.Compact(pids)
}

// Kill sends SIGKILL to every process in the cgroup until none are left or ctx is done. Once a container's PID 1 is
// dead, nothing else in its PID namespace can fork, so Kill succeeds unless a process is stuck in the kernel.
func (c FS) Kill(ctx context.Context, path string) error {
	if err := checkNotRoot(path); err != nil {
		return err
	}

	const maxPause = 50 * time.Millisecond
	for pause := time.Millisecond; ; pause = min(2*pause, maxPause) {
		pids := c.Processes(path)
		if len(pids) == 0 {
			return nil
		}

		// Errors are ignored here, because the next iteration finds any survivors.
		killed := c.killWithFile(path)
		if !killed {
			for _, pid := range pids {
				_ = unix.Kill(pid, unix.SIGKILL)
			}
			// With cgroup v1, frozen processes don't receive signals until they're thawed.
			_ = c.Freeze(path, false)
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("cgroup %s isn't empty after SIGKILL (%d left, including PID %d): %w",
				path, len(pids), pids[0], context.Cause(ctx))
		case <-time.After(pause):
		}
	}
}

// checkNotRoot returns an error for the root cgroup, so that a bad path can't kill every process on the host.
func checkNotRoot(path string) error {
	if filepath.Join("/", path) == "/" {
		return fmt.Errorf("%q is the root cgroup, not a container cgroup", path)
	}
	return nil
}

// killWithFile kills every process in the cgroup by writing to cgroup.kill, and reports whether that worked. The file
// only exists with cgroup v2 on Linux 5.14 or later.
func (c FS) killWithFile(path string) bool {
	if !c.Unified {
		return false
	}
	err := os.WriteFile(filepath.Join(c.Root, path, "cgroup.kill"), []byte("1"), 0)
	return err == nil
}

// Remove removes the cgroup and its descendants. It fails if any of them still contains a process.
func (c FS) Remove(path string) error {
	if err := checkNotRoot(path); err != nil {
		return err
	}

	var failures []error
	for _, dir := range slices.Backward(c.tree(path)) {
		if err := unix.Rmdir(dir); err != nil && !errors.Is(err, unix.ENOENT) {
			failures = append(failures, fmt.Errorf("remove cgroup %s: %w", dir, err))
		}
	}
	return errors.Join(failures...)
}

// RemoveEmpty removes the cgroup if it has neither processes nor children.
func (c FS) RemoveEmpty(path string) {
	for _, dir := range c.Dirs(path) {
		_ = unix.Rmdir(dir) // fails if the cgroup isn't empty
	}
}

// CanLimitSwap reports whether the kernel can limit swap. With cgroup v1, swap accounting may be off, in which case
// the kernel rejects a limit.
func (c FS) CanLimitSwap() bool {
	if c.Unified {
		return true
	}
	_, err := os.Stat(filepath.Join(c.Root, "memory", "memory.memsw.limit_in_bytes"))
	return err == nil
}

// Freeze pauses every process in the cgroup, or resumes them if frozen is false. A missing cgroup is not an error.
func (c FS) Freeze(path string, frozen bool) error {
	if err := checkNotRoot(path); err != nil {
		return err
	}
	if len(c.Dirs(path)) == 0 {
		return nil
	}

	if c.Unified {
		state := "0"
		if frozen {
			state = "1"
		}
		return writeExisting(c.file("freezer", path, "cgroup.freeze"), state)
	}

	state := "THAWED"
	if frozen {
		state = "FROZEN"
	}
	return writeExisting(c.file("freezer", path, "freezer.state"), state)
}

// HasFrozenProcesses reports whether the cgroup has processes, and they're frozen or about to be.
func (c FS) HasFrozenProcesses(path string) bool {
	name := "freezer.state"
	thawed := "THAWED"
	if c.Unified {
		name = "cgroup.freeze"
		thawed = "0"
	}

	state, err := os.ReadFile(c.file("freezer", path, name))
	if err != nil || strings.TrimSpace(string(state)) == thawed {
		return false
	}

	// With cgroup v2, a cgroup stays frozen after its processes have been killed.
	return len(c.Processes(path)) > 0
}

// writeExisting replaces a file's contents. Unlike os.WriteFile, it fails if the file doesn't exist.
func writeExisting(name, content string) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_TRUNC, 0) // #nosec G304 -- a file of a cgroup
	if err != nil {
		return err
	}
	_, err = file.WriteString(content)
	return errors.Join(err, file.Close())
}
