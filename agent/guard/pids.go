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

// pidsBelow returns the processes in a cgroup and below it. The error is ErrInvalid for a directory that can't be the
// cgroup of a run, such as a cgroup with this process (the guard) or PID 1.
func pidsBelow(dir string) (map[int]bool, error) {
	if err := checkCgroupDir(dir); err != nil {
		return nil, err
	}

	all := map[int]bool{}
	err := walkCgroups(dir, func(sub string) error {
		pids, err := readPids(sub)
		for _, pid := range pids {
			all[pid] = true
		}
		return err
	})

	if err == nil && (all[os.Getpid()] || all[1]) {
		err = fmt.Errorf("%w: %s can't be a run's cgroup because it contains berth-guard or PID 1", ErrInvalid, dir)
	}
	return all, err
}

// walkCgroups calls do for a cgroup and all cgroups below, parents first. Cgroups
// that disappear meanwhile are ignored.
func walkCgroups(dir string, do func(dir string) error) error {
	var errs []error
	_ = filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			err = do(name)
		}
		errs = append(errs, ignoreGone(err))
		return nil // the walk goes on after an error
	})
	return errors.Join(errs...)
}

func ignoreGone(err error) error {
	if isGone(err) {
		return nil
	}
	return err
}

// readPids reads cgroup.procs. Pid 0 stands for a process outside of this pid
// namespace: it can't be signalled, but the cgroup isn't empty.
func readPids(dir string) ([]int, error) {
	text, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	if errors.Is(err, unix.EOPNOTSUPP) { // a threaded cgroup of version 2, whose parent lists the processes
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
	return pids, ignoreGone(err)
}
