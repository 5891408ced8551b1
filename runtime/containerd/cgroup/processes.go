package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// MaxPids is the most processes and threads that Linux supports.
const MaxPids = 4 << 20

// LimitAllProcesses caps the total number of processes and threads in all containers at three quarters of the host's
// maximum. That way, the host can still start processes when many containers reach their own limits. parent is the
// containers' parent cgroup, and procSysDir is normally /proc/sys.
func (c FS) LimitAllProcesses(parent, procSysDir string) error {
	hostMax := int64(MaxPids)
	for _, name := range []string{"pid_max", "threads-max"} {
		file := filepath.Join(procSysDir, "kernel", name)
		sysctlMax := readNumber(file)
		if sysctlMax == 0 {
			return fmt.Errorf("can't read sysctl %s", file)
		}
		hostMax = min(hostMax, sysctlMax)
	}

	limit := strconv.FormatInt(hostMax*3/4, 10)
	return os.WriteFile(c.file("pids", parent, "pids.max"), []byte(limit), 0)
}

// RefusedProcesses returns how many processes and threads the kernel refused to start because the cgroup was at its
// limit.
func (c FS) RefusedProcesses(path string) int64 {
	return readCounter(c.file("pids", path, "pids.events"), "max")
}

// FirstProcess returns the PID of one process in the cgroup, or 0 if there is none.
func (c FS) FirstProcess(path string) (pid int) {
	file, err := os.Open(c.file("pids", path, "cgroup.procs"))
	if err != nil {
		return 0
	}
	defer file.Close()

	_, _ = fmt.Fscan(file, &pid) // an empty file leaves pid at 0
	return pid
}
