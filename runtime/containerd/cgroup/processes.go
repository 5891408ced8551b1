package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// MaxPids is the largest number of processes and threads of Linux.
const MaxPids = 4 << 20

// LimitAllProcesses limits the processes and threads of all containers together to three quarters of the maximum for
// the host. So the host can always start processes, even if many containers reach their own limits. parent is the
// parent cgroup of the containers.
func (c FS) LimitAllProcesses(parent, procSysDir string) error {
	hostMax := int64(MaxPids)
	for _, name := range []string{"pid_max", "threads-max"} {
		file := filepath.Join(procSysDir, "kernel", name)
		n := readNumber(file)
		if n == 0 {
			return fmt.Errorf("can't read sysctl %s", file)
		}
		hostMax = min(hostMax, n)
	}
	return os.WriteFile(c.file("pids", parent, "pids.max"), []byte(strconv.FormatInt(hostMax*3/4, 10)), 0)
}

// RefusedProcesses returns how many processes and threads of the cgroup the kernel hasn't started,
// because the cgroup had reached its limit.
func (c FS) RefusedProcesses(path string) int64 {
	return readCounter(c.file("pids", path, "pids.events"), "max")
}

// FirstProcess returns the PID of one process of the cgroup, or 0 if the cgroup has no process.
func (c FS) FirstProcess(path string) (pid int) {
	file, err := os.Open(c.file("pids", path, "cgroup.procs"))
	if err != nil {
		return 0
	}
	defer file.Close()
	_, _ = fmt.Fscan(file, &pid) // fails for an empty file
	return pid
}
