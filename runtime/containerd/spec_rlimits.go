package containerd

import (
	"os"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// rlimits are the resource limits of the processes in a container.
type rlimits struct {
	nofileSoft, nofileHard uint64
	memlock                bool // unlimited locked memory
}

// hostRlimits returns the resource limits that this host can give to containers. Raising a hard
// limit requires CAP_SYS_RESOURCE. berthd may lack this capability if the host is itself a
// container; then the hard limits of berthd are the maximum.
func hostRlimits() (rlimits, error) {
	limits := rlimits{nofileSoft: 65_536, nofileHard: 1_048_576, memlock: true}
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&header, &data[0]); err != nil {
		return rlimits{}, err
	}
	if data[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0 {
		return limits, nil
	}

	var current unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &current); err != nil {
		return rlimits{}, err
	}

	limits.nofileHard = min(limits.nofileHard, current.Max)
	limits.nofileSoft = min(limits.nofileSoft, limits.nofileHard)
	limits.memlock = false
	return limits, nil
}

// spec returns the limits for a container. openFiles replaces the limit of open files; 0: the default.
func (l rlimits) spec(openFiles int64) []specs.POSIXRlimit {
	if openFiles > 0 {
		l.nofileHard = min(l.nofileHard, uint64(openFiles))
		l.nofileSoft = l.nofileHard
	}

	limits := []specs.POSIXRlimit{{Type: "RLIMIT_NOFILE", Soft: l.nofileSoft, Hard: l.nofileHard}}
	if l.memlock {
		limits = append(limits, specs.POSIXRlimit{
			Type: "RLIMIT_MEMLOCK",
			Soft: unix.RLIM_INFINITY,
			Hard: unix.RLIM_INFINITY,
		})
	}

	pattern, err := os.ReadFile("/proc/sys/kernel/core_pattern")
	if err != nil || dumpsToHost(string(pattern)) {
		// Disable core dumps. If core_pattern is a pipe to a program, the kernel ignores every limit except 1.
		limits = append(limits, specs.POSIXRlimit{Type: "RLIMIT_CORE", Soft: 1, Hard: 1})
	}
	return limits
}

// dumpsToHost reports whether the kernel passes memory dumps of crashed processes to a program or a
// directory of the host, as core(5) describes. Otherwise a dump is a file in the working directory, on
// the disk of the container.
func dumpsToHost(corePattern string) bool {
	return corePattern != "" && strings.Contains("|@/", corePattern[:1]) // a pipe, a socket or an absolute path
}
