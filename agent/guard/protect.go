package guard

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	goruntime "runtime"
	"runtime/debug"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// oomExempt is the oom_score_adj value that exempts a process from the OOM killer (see proc(5)).
const oomExempt = "-1000"

// heapPercent is the guard's GOGC. It's low because the guard's memory is locked, and the guard allocates little.
const heapPercent = 20

// Protect shields this process from swapping and the OOM killer, as far as the host allows. It changes process-wide
// settings, so only the guard process should call it.
func Protect() Protection {
	goruntime.GOMAXPROCS(1)
	debug.SetGCPercent(heapPercent)

	// The first call to os.FindProcess starts a child process to test for pidfd support. Make that call now, because
	// it could fail later if memory is low.
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release() // never fails on Linux
	}

	p := Protection{}
	// MCL_ONFAULT locks only used pages, not the whole address space that the Go
	// runtime reserves.
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		p.addMissing("memory can be swapped out (mlockall: %v)", err)
	} else {
		p.Locked = true
	}

	// What counts is the value that's read back. The write can fail even though the process is already exempt.
	const file = "/proc/self/oom_score_adj"
	err := os.WriteFile(file, []byte(oomExempt), 0)
	text, readErr := os.ReadFile(file)
	if p.OOM = strings.TrimSpace(string(text)) == oomExempt; !p.OOM {
		p.addMissing("not protected from the OOM killer (oom_score_adj: %w)", errors.Join(err, readErr))
	}
	return p
}

func (p *Protection) addMissing(format string, args ...any) {
	p.Missing = append(p.Missing, fmt.Errorf(format, args...).Error())
}

// guardCgroup is the cgroup that guards use when they run without a service manager.
const guardCgroup = "berth-guard"

// EnterOwnCgroup moves this process out of its parent's cgroups, so that killing or freezing those doesn't affect the
// guard. In each hierarchy it joins the guard's own cgroup, or the root cgroup if that fails. Pass the result to
// RecordCgroup, and call LeaveOwnCgroup before exiting.
func EnterOwnCgroup() error {
	return eachHierarchy(func(root string) error {
		own := filepath.Join(root, guardCgroup)
		err := os.Mkdir(own, 0o755) // #nosec G301 -- the usual mode of a cgroup
		if err == nil || errors.Is(err, fs.ErrExist) {
			err = joinCgroup(own)
		}

		// A new cpuset of version 1, for example, accepts no process before its CPUs are set.
		if err != nil && joinCgroup(root) == nil {
			_ = unix.Rmdir(own)
			return nil
		}
		return err
	})
}

// LeaveOwnCgroup moves this process to the root cgroups and removes the guard's
// cgroup if it is empty.
func LeaveOwnCgroup() error {
	return eachHierarchy(func(root string) error {
		if err := joinCgroup(root); err != nil {
			return err
		}
		if err := unix.Rmdir(filepath.Join(root, guardCgroup)); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.EBUSY) {
			return err
		}
		return nil
	})
}

// RecordCgroup records in which cgroup this process is. err is the error of
// EnterOwnCgroup.
func (p *Protection) RecordCgroup(err error) {
	text, readErr := os.ReadFile("/proc/self/cgroup")
	if err = errors.Join(err, readErr); err != nil {
		p.addMissing("failed to move to a dedicated cgroup in one or more hierarchies: %w", err)
		return
	}

	for line := range strings.Lines(string(text)) {
		// Each line is ID:CONTROLLERS:PATH.
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) == 3 && strings.Contains(filepath.Base(parts[2]), guardCgroup) {
			p.Cgroup = parts[2]
			return
		}
	}
	p.addMissing("shares a cgroup with its parent process")
}

// eachHierarchy calls do with the mount point of each cgroup hierarchy. It keeps going after an error and returns
// them all.
func eachHierarchy(do func(root string) error) error {
	mounts, err := mountinfo.GetMounts(onlyCgroups)
	for _, m := range mounts {
		err = errors.Join(err, do(m.Mountpoint))
	}
	return err
}

// joinCgroup moves this process to a cgroup.
func joinCgroup(dir string) error { return writeCgroupFile(dir, "cgroup.procs", "0") }
