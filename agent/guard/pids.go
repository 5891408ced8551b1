package guard

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// pidsBelow returns the set of processes in a cgroup and its descendants. It returns ErrInvalid if dir can't be a run's
// cgroup, for example because it contains the guard itself or PID 1.
func pidsBelow(dir string) (map[int]bool, error) {
	if err := checkCgroupDir(dir); err != nil {
		return nil, err
	}

	found := map[int]bool{}
	err := walkCgroups(dir, func(sub string) error {
		pids, err := readPids(sub)
		for _, pid := range pids {
			found[pid] = true
		}
		return err
	})
	if err != nil {
		return found, err
	}

	if found[os.Getpid()] || found[1] {
		return found, fmt.Errorf("%w: %s can't be a run's cgroup because it contains berth-guard or PID 1",
			ErrInvalid, dir)
	}
	return found, nil
}

// walkCgroups calls do for a cgroup and each of its descendants, parents first. It keeps going after an error and
// returns them all. Cgroups that disappear during the walk are ignored.
func walkCgroups(dir string, do func(dir string) error) error {
	var errs []error
	_ = filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			err = do(name)
		}
		errs = append(errs, ignoreGone(err))
		return nil // errors are collected in errs, so WalkDir itself never fails
	})
	return errors.Join(errs...)
}

// ignoreGone returns nil if err means that a cgroup has been removed, and err otherwise.
func ignoreGone(err error) error {
	if isGone(err) {
		return nil
	}
	return err
}

// readPids returns the PIDs in a cgroup's cgroup.procs file. PID 0 stands for a process outside this PID namespace,
// which can't be signaled but still keeps the cgroup from being empty. If an error occurs, readPids returns it along
// with the PIDs read so far.
func readPids(dir string) ([]int, error) {
	text, readErr := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	if errors.Is(readErr, unix.EOPNOTSUPP) {
		// This is a threaded v2 cgroup. Its processes are listed in its parent.
		return nil, nil
	}

	var pids []int
	for field := range strings.FieldsSeq(string(text)) {
		pid, err := strconv.Atoi(field)
		if err != nil || pid < 0 {
			return pids, fmt.Errorf("%s/cgroup.procs: invalid PID %.20q", dir, field)
		}
		pids = append(pids, pid)
	}
	return pids, ignoreGone(readErr)
}
