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

// hostProcesses signals processes of this host. Each process is opened with os.FindProcess,
// which gets a pidfd, before its pid is looked up in the run's cgroups. So a reused pid is never signalled.
type hostProcesses struct{}

// checkCgroupDir returns an error if a directory isn't a cgroup, or is the root of
// a hierarchy. Only a root is on another file system than its parent.
func checkCgroupDir(dir string) error {
	var fsOfDir unix.Statfs_t
	var dirStat, parentStat unix.Stat_t
	if err := errors.Join(unix.Statfs(dir, &fsOfDir), unix.Lstat(dir, &dirStat), unix.Stat(filepath.Dir(dir), &parentStat)); err != nil {
		return err
	}

	switch {
	case fsOfDir.Type != unix.CGROUP2_SUPER_MAGIC && fsOfDir.Type != unix.CGROUP_SUPER_MAGIC, dirStat.Mode&unix.S_IFMT != unix.S_IFDIR:
		return fmt.Errorf("%w: %s isn't a cgroup", ErrInvalid, dir)
	case dirStat.Dev != parentStat.Dev:
		return fmt.Errorf("%w: %s is a root cgroup", ErrInvalid, dir)
	}
	return nil
}

func (hostProcesses) checkCgroup(dir string) error {
	_, err := pidsBelow(dir)
	return ignoreGone(err)
}

func isGone(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV) }

func (hostProcesses) killCgroups(dirs []string) (cgroupState, error) {
	var errs []error
	var existing []string
	empty := true
	for _, dir := range dirs {
		switch pids, err := pidsBelow(dir); {
		case isGone(err):
		case err != nil: // the cgroup may have processes
			errs = append(errs, err)
			empty = false
		default:
			existing = append(existing, dir)
			empty = empty && len(pids) == 0
		}
	}

	switch {
	case !empty:
		return processesRemain, errors.Join(append(errs, signalAll(existing))...)
	case len(existing) > 0:
		return cgroupsEmpty, nil
	}
	return cgroupsGone, nil
}

// signalAll sends SIGKILL to all processes of the cgroups. Version 2 has
// cgroup.kill (Linux 5.14), which includes processes during a fork. In version 1
// the cgroup is frozen first, so that no process can fork between the signals.
// Without a freezer, the signals are repeated until no new process appears.
func signalAll(dirs []string) error {
	var rest, freezers []string
	for _, dir := range dirs {
		if err := writeCgroupFile(dir, "cgroup.kill", "1"); err == nil {
			continue
		}
		rest = append(rest, dir)
		if _, err := os.Lstat(filepath.Join(dir, freezerState)); err == nil {
			freezers = append(freezers, dir)
		}
	}

	var errs []error
	for _, dir := range freezers {
		errs = append(errs, freeze(dir))
	}

	killed := map[int]bool{}
	for range maxKillPasses {
		before := len(killed)
		for _, dir := range rest {
			errs = append(errs, killRemaining(dir, killed))
		}
		if len(killed) == before {
			break
		}
	}

	for _, dir := range freezers {
		errs = append(errs, thaw(dir))
	}
	return errors.Join(errs...)
}

const (
	freezerState = "freezer.state" // of version 1
	// freezeTimeout limits the wait for FROZEN, because a process that hangs in the
	// kernel delays the freeze for ever.
	freezeTimeout = 20 * time.Millisecond
	// maxKillPasses limits one attempt, because processes may keep forking.
	maxKillPasses = 20
)

func freeze(dir string) error {
	if err := writeCgroupFile(dir, freezerState, "FROZEN"); err != nil {
		return err
	}

	for began := time.Now(); time.Since(began) < freezeTimeout; time.Sleep(time.Millisecond) {
		text, err := os.ReadFile(filepath.Join(dir, freezerState))
		if err != nil && !isGone(err) {
			return err
		}
		if err != nil || string(text) == "FROZEN\n" {
			break
		}
	}
	return nil
}

// thaw thaws a cgroup and all below it, so that frozen processes can receive
// SIGKILL.
func thaw(dir string) error {
	return walkCgroups(dir, func(sub string) error { return writeCgroupFile(sub, freezerState, "THAWED") })
}

// writeCgroupFile writes to a control file of a cgroup. The file must exist.
func writeCgroupFile(dir, name, text string) error {
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}

// killRemaining kills the processes in a cgroup and below it that aren't in killed yet, and adds them to killed.
func killRemaining(dir string, killed map[int]bool) error {
	return walkCgroups(dir, func(sub string) error {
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

// killBatch kills the processes that are still in the cgroup after they were opened.
func killBatch(dir string, pids []int, killed map[int]bool) error {
	opened := map[int]*os.Process{}
	for _, pid := range pids {
		opened[pid], _ = os.FindProcess(pid) // never fails on Linux
		defer opened[pid].Release()          //nolint:errcheck // never fails on Linux
	}

	current, err := readPids(dir)
	for _, pid := range current {
		if p := opened[pid]; p != nil && pid != os.Getpid() && pid != 1 {
			killed[pid] = true
			err = errors.Join(err, sendSignal(p, unix.SIGKILL))
		}
	}
	return err
}

// sendSignal sends a signal. A process that has ended is no error.
func sendSignal(p *os.Process, signal unix.Signal) error {
	if p.Pid <= 0 {
		return fmt.Errorf("process %d isn't visible in berth-guard's PID namespace", p.Pid)
	}
	if err := p.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("send %s to process %d: %w", unix.SignalName(signal), p.Pid, err)
	}
	return nil
}

func (hostProcesses) sendTerm(d *Deadline) error {
	p, _ := os.FindProcess(d.Pid) // never fails on Linux
	defer p.Release()             //nolint:errcheck // never fails on Linux

	if started, _ := ProcessStart(d.Pid); d.Started != 0 && started != d.Started {
		return nil // the process has ended, or its pid was reused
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

// writeNotice writes a message for the programs of a container. It opens the file without following symbolic links and
// without blocking on a pipe, because the container may have created either.
func (hostProcesses) writeNotice(path, text string) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o644) // #nosec G302 -- users read it
	if err != nil {
		return err
	}
	if _, err = file.WriteString(text); err == nil {
		err = file.Truncate(int64(len(text))) // after the write, so that the file needs no new space on a full disk
	}
	return errors.Join(err, file.Close())
}
