package guard

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// hostProcesses is the processKiller for real processes. It opens each process with os.FindProcess, which gets a pidfd,
// before checking that the PID is in the run's cgroups. That way it never signals a process that has reused the PID.
type hostProcesses struct{}

// checkCgroupDir returns an error if dir isn't a cgroup, or is the root of a hierarchy.
func checkCgroupDir(dir string) error {
	var fsStat unix.Statfs_t
	var dirStat, parentStat unix.Stat_t
	fsErr := unix.Statfs(dir, &fsStat)
	dirErr := unix.Lstat(dir, &dirStat)
	parentErr := unix.Stat(filepath.Dir(dir), &parentStat)
	if err := errors.Join(fsErr, dirErr, parentErr); err != nil {
		return err
	}

	onCgroupFS := fsStat.Type == unix.CGROUP2_SUPER_MAGIC || fsStat.Type == unix.CGROUP_SUPER_MAGIC
	isDir := dirStat.Mode&unix.S_IFMT == unix.S_IFDIR
	if !onCgroupFS || !isDir {
		return fmt.Errorf("%w: %s isn't a cgroup", ErrInvalid, dir)
	}

	// Only a root cgroup is on a different filesystem from its parent directory.
	if dirStat.Dev != parentStat.Dev {
		return fmt.Errorf("%w: %s is a root cgroup", ErrInvalid, dir)
	}
	return nil
}

// checkCgroup implements processKiller. It lists the processes only because pidsBelow validates the cgroup.
func (hostProcesses) checkCgroup(dir string) error {
	_, err := pidsBelow(dir)
	return ignoreGone(err)
}

// isGone reports whether err means that a cgroup has been removed.
func isGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV)
}

// killCgroups implements processKiller.
func (hostProcesses) killCgroups(dirs []string) (cgroupState, error) {
	var errs []error
	var existing []string
	empty := true
	for _, dir := range dirs {
		pids, err := pidsBelow(dir)
		if isGone(err) {
			continue
		}
		if err != nil {
			// Assume that a cgroup that can't be read still has processes.
			errs = append(errs, err)
			empty = false
			continue
		}

		existing = append(existing, dir)
		if len(pids) > 0 {
			empty = false
		}
	}

	if !empty {
		errs = append(errs, signalAll(existing))
		return processesRemain, errors.Join(errs...)
	}
	if len(existing) > 0 {
		return cgroupsEmpty, nil
	}
	return cgroupsGone, nil
}

// signalAll sends SIGKILL to all processes in the cgroups, including ones that are forked meanwhile. It keeps going
// after errors.
func signalAll(dirs []string) error {
	// Try cgroup.kill first (cgroup v2, since Linux 5.14), which also catches processes in the middle of a fork. The
	// processes in the remaining cgroups have to be killed one by one.
	var remaining, freezers []string
	for _, dir := range dirs {
		if err := writeCgroupFile(dir, "cgroup.kill", "1"); err == nil {
			continue
		}
		remaining = append(remaining, dir)
		if _, err := os.Lstat(filepath.Join(dir, freezerState)); err == nil {
			freezers = append(freezers, dir)
		}
	}

	// With cgroup v1, freeze the cgroup first, so that nothing can fork between the signals.
	var errs []error
	for _, dir := range freezers {
		errs = append(errs, freeze(dir))
	}

	// Without a freezer, processes can still fork, so repeat until a pass finds no new ones.
	killed := map[int]bool{}
	for range maxKillPasses {
		killedBefore := len(killed)
		for _, dir := range remaining {
			errs = append(errs, killRemaining(dir, killed))
		}
		if len(killed) == killedBefore {
			break
		}
	}

	for _, dir := range freezers {
		errs = append(errs, thaw(dir))
	}
	return errors.Join(errs...)
}

const (
	freezerState = "freezer.state" // the freezer's control file in cgroup v1
	// freezeTimeout limits the wait for FROZEN, because a process that's hung in the kernel would delay it forever.
	freezeTimeout = 20 * time.Millisecond
	// maxKillPasses limits the passes in one call to signalAll, because processes may keep forking.
	maxKillPasses = 20
)

// freeze freezes a v1 cgroup, and waits up to freezeTimeout for that to take effect. Timing out isn't an error.
func freeze(dir string) error {
	if err := writeCgroupFile(dir, freezerState, "FROZEN"); err != nil {
		return err
	}

	start := time.Now()
	for time.Since(start) < freezeTimeout {
		state, err := os.ReadFile(filepath.Join(dir, freezerState))
		if err != nil {
			return ignoreGone(err)
		}
		if string(state) == "FROZEN\n" {
			return nil
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}

// thaw thaws a v1 cgroup and its descendants, so that their processes can receive SIGKILL.
func thaw(dir string) error {
	return walkCgroups(dir, func(sub string) error { return writeCgroupFile(sub, freezerState, "THAWED") })
}

// writeCgroupFile writes to one of a cgroup's control files, which must exist.
func writeCgroupFile(dir, name, text string) error {
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}

// killRemaining kills the processes in a cgroup and its descendants that aren't in killed yet, and adds them to killed.
func killRemaining(dir string, killed map[int]bool) error {
	return walkCgroups(dir, func(sub string) error {
		// Even if the read fails partway, kill the processes that it found.
		pids, err := readPids(sub)
		pids = slices.DeleteFunc(pids, func(pid int) bool { return killed[pid] })
		for batch := range slices.Chunk(pids, maxOpenProcesses) {
			err = errors.Join(err, killBatch(sub, batch, killed))
		}
		return err
	})
}

// maxOpenProcesses limits the number of open pidfds.
const maxOpenProcesses = 256

// killBatch kills the given processes if they're still in the cgroup, and adds them to killed. It opens them before
// rereading the cgroup's process list, so that it can't signal an unrelated process that has reused a PID.
func killBatch(dir string, pids []int, killed map[int]bool) error {
	opened := map[int]*os.Process{}
	for _, pid := range pids {
		opened[pid], _ = os.FindProcess(pid) // never fails on Linux
		defer opened[pid].Release()          //nolint:errcheck // never fails on Linux
	}

	// Even if the read fails partway, kill the processes that it found.
	current, err := readPids(dir)
	for _, pid := range current {
		p := opened[pid]
		if p == nil || pid == os.Getpid() || pid == 1 {
			continue
		}
		killed[pid] = true
		err = errors.Join(err, sendSignal(p, unix.SIGKILL))
	}
	return err
}

// sendSignal sends a signal to p. It returns nil if p has already exited.
func sendSignal(p *os.Process, signal unix.Signal) error {
	if p.Pid <= 0 {
		return fmt.Errorf("process %d isn't visible in berth-guard's PID namespace", p.Pid)
	}
	if err := p.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("send %s to process %d: %w", unix.SignalName(signal), p.Pid, err)
	}
	return nil
}

// sendTerm implements processKiller. It signals d.Pid only if that process is still in one of the run's cgroups.
func (hostProcesses) sendTerm(d *Deadline) error {
	p, _ := os.FindProcess(d.Pid) // never fails on Linux
	defer p.Release()             //nolint:errcheck // never fails on Linux

	started, _ := ProcessStart(d.Pid) // 0 if the process is gone
	if d.Started != 0 && started != d.Started {
		return nil // the process has exited, and its PID may have been reused
	}

	for _, dir := range d.Cgroups {
		pids, err := pidsBelow(dir)
		if ignoreGone(err) != nil {
			return err
		}
		if pids[d.Pid] {
			return sendSignal(p, cmp.Or(unix.Signal(d.Signal), unix.SIGTERM))
		}
	}
	return nil
}

// writeNotice writes a message for a container's processes. It doesn't follow symlinks or block on a named pipe,
// because the container could have put either at path.
func (hostProcesses) writeNotice(path, text string) error {
	const flags = os.O_CREATE | os.O_WRONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK
	file, err := os.OpenFile(path, flags, 0o644) // #nosec G302 -- users read it
	if err != nil {
		return err
	}

	// Overwrite the old text before truncating, so that the file needs no new space on a full disk.
	if _, err := file.WriteString(text); err != nil {
		return errors.Join(err, file.Close())
	}
	err = file.Truncate(int64(len(text)))
	return errors.Join(err, file.Close())
}
