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

	// MCL_ONFAULT locks only the pages in use, not the whole address space that the Go runtime reserves.
	var p Protection
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		p.addMissing("memory can be swapped out (mlockall: %v)", err)
	} else {
		p.Locked = true
	}

	// Trust the value that's read back rather than the write, which can fail even if the process is already exempt.
	const file = "/proc/self/oom_score_adj"
	writeErr := os.WriteFile(file, []byte(oomExempt), 0)
	text, readErr := os.ReadFile(file)
	p.OOM = strings.TrimSpace(string(text)) == oomExempt
	if !p.OOM {
		p.addMissing("not protected from the OOM killer (oom_score_adj: %w)", errors.Join(writeErr, readErr))
	}
	return p
}

// addMissing records a protection that couldn't be applied. The format may use %w.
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
		if err == nil {
			return nil
		}

		// Fall back to the root. A new v1 cpuset, for example, accepts no processes until its CPUs are set.
		if rootErr := joinCgroup(root); rootErr != nil {
			return err
		}
		_ = unix.Rmdir(own) // an empty cgroup that's left behind does no harm
		return nil
	})
}

// LeaveOwnCgroup moves this process to the root cgroups, and removes the guard's cgroup if it's now empty.
func LeaveOwnCgroup() error {
	return eachHierarchy(func(root string) error {
		if err := joinCgroup(root); err != nil {
			return err
		}

		err := unix.Rmdir(filepath.Join(root, guardCgroup))
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.EBUSY) {
			return nil
		}
		return err
	})
}

// RecordCgroup records in p whether this process has its own cgroup. enterErr is the result of EnterOwnCgroup.
func (p *Protection) RecordCgroup(enterErr error) {
	text, readErr := os.ReadFile("/proc/self/cgroup")
	if err := errors.Join(enterErr, readErr); err != nil {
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

// eachHierarchy calls do with the mount point of each cgroup hierarchy. It keeps going after a failure, and returns
// all the errors joined.
func eachHierarchy(do func(root string) error) error {
	mounts, err := mountinfo.GetMounts(onlyCgroups)
	for _, m := range mounts {
		err = errors.Join(err, do(m.Mountpoint))
	}
	return err
}

// joinCgroup moves this process to a cgroup.
func joinCgroup(dir string) error {
	return writeCgroupFile(dir, "cgroup.procs", "0") // 0 means the calling process
}
