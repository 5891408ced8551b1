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

// FS is the cgroup file system of the host. cgroup v2 has one unified hierarchy; cgroup v1
// and the hybrid mode have a directory for each controller. The cgroups of containers are read as
// files, because the files are available while containerd is down and also list the processes that
// containerd doesn't know.
type FS struct {
	Root    string // directory where the file system is mounted
	Unified bool   // cgroup v2
}

// Host returns the cgroup file system of this host.
func Host() FS {
	return FS{Root: "/sys/fs/cgroup", Unified: cgroups.Mode() == cgroups.Unified}
}

// file returns the path of a file of a cgroup. With cgroup v1, the file is below the directory of its controller.
func (c FS) file(controller, path, name string) string {
	if c.Unified {
		return filepath.Join(c.Root, path, name)
	}
	return filepath.Join(c.Root, controller, path, name)
}

// Dirs returns the existing directories of a cgroup.
func (c FS) Dirs(path string) (dirs []string) {
	if c.Unified {
		dir := filepath.Join(c.Root, path)
		if _, err := os.Stat(dir); err != nil {
			return nil
		}
		return []string{dir}
	}

	// Controllers that are mounted together have several names. The duplicates are harmless.
	controllers, _ := os.ReadDir(c.Root)
	for _, controller := range controllers {
		if dir := filepath.Join(c.Root, controller.Name(), path); unix.Access(dir, unix.F_OK) == nil {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// UnifiedDir returns the directory of a cgroup in the hierarchy of cgroup v2, which the hybrid mode has too. With
// cgroup v1 alone, the directory doesn't exist.
func (c FS) UnifiedDir(path string) string { return c.file("unified", path, "") }

// tree returns the directories of a cgroup and of its descendants, each parent before its children.
func (c FS) tree(path string) (dirs []string) {
	for _, dir := range c.Dirs(path) {
		var stat unix.Stat_t
		if unix.Lstat(dir, &stat) == nil && stat.Nlink == 2 { // no subdirectories, so there's no need to list its many files
			dirs = append(dirs, dir)
			continue
		}

		_ = filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				dirs = append(dirs, name)
			}
			return nil // the cgroup may have been removed meanwhile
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
			// The PID 0 stands for a process that isn't visible in this PID namespace.
			if pid, err := strconv.Atoi(line); err == nil && pid > 0 {
				pids = append(pids, pid)
			}
		}
	}

	slices.Sort(pids)
	return slices.Compact(pids)
}

// Kill sends SIGKILL to all processes of the cgroup until no process is left or ctx ends. When
// PID 1 of a container is dead, no other process of its PID namespace can fork. Therefore Kill
// succeeds unless a process is stuck in the kernel.
func (c FS) Kill(ctx context.Context, path string) error {
	if err := checkNotRoot(path); err != nil {
		return err
	}

	for pause := time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		pids := c.Processes(path)
		if len(pids) == 0 {
			return nil
		}

		if !c.killWithFile(path) {
			for _, pid := range pids {
				_ = unix.Kill(pid, unix.SIGKILL)
			}
			// In cgroup v1, frozen processes receive no signal.
			_ = c.Freeze(path, false)
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("cgroup %s isn't empty after SIGKILL (%d left, including PID %d): %w", path, len(pids), pids[0], context.Cause(ctx))
		case <-time.After(pause):
		}
	}
}

// checkNotRoot returns an error for the root cgroup. Without this check, a wrong path could kill
// all processes of the host.
func checkNotRoot(path string) error {
	if filepath.Join("/", path) == "/" {
		return fmt.Errorf("%q is the root cgroup, not a container cgroup", path)
	}
	return nil
}

// killWithFile kills all processes of the cgroup through the file cgroup.kill and reports whether
// the kernel supports this file. cgroup v2 has the file since Linux 5.14.
func (c FS) killWithFile(path string) bool {
	return c.Unified && os.WriteFile(filepath.Join(c.Root, path, "cgroup.kill"), []byte("1"), 0) == nil
}

// Remove removes the cgroup and its descendants. The call fails while the cgroup has processes.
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
		_ = unix.Rmdir(dir)
	}
}

// CanLimitSwap reports whether the kernel can limit swap. A kernel with cgroup v1 may not account
// swap and then rejects a limit.
func (c FS) CanLimitSwap() bool {
	if c.Unified {
		return true
	}
	_, err := os.Stat(filepath.Join(c.Root, "memory", "memory.memsw.limit_in_bytes"))
	return err == nil
}

// Freeze stops all processes of the cgroup, or lets them continue. A missing cgroup is not an error.
func (c FS) Freeze(path string, frozen bool) error {
	if err := checkNotRoot(path); err != nil || len(c.Dirs(path)) == 0 {
		return err
	}
	name := "freezer.state"
	states := map[bool]string{true: "FROZEN", false: "THAWED"}
	if c.Unified {
		name = "cgroup.freeze"
		states = map[bool]string{true: "1", false: "0"}
	}
	return writeExisting(c.file("freezer", path, name), states[frozen])
}

// writeExisting replaces the content of a file. A missing file isn't created.
func writeExisting(name, content string) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_TRUNC, 0) // #nosec G304 -- a file of a cgroup
	if err != nil {
		return err
	}
	_, err = file.WriteString(content)
	return errors.Join(err, file.Close())
}
