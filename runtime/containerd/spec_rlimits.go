package containerd

import (
	"os"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// rlimits are the resource limits for processes in a container.
type rlimits struct {
	nofileSoft, nofileHard uint64 // the limits on open files
	memlock                bool   // whether locked memory is unlimited
}

// hostRlimits returns the resource limits that this host can give containers. Raising a hard limit requires
// CAP_SYS_RESOURCE, which berthd may lack if the host is itself a container. In that case, berthd's own hard limits are
// the maximum.
func hostRlimits() (rlimits, error) {
	limits := rlimits{nofileSoft: 65_536, nofileHard: 1_048_576, memlock: true}

	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&header, &data[0]); err != nil {
		return rlimits{}, err
	}
	canRaiseLimits := data[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0
	if canRaiseLimits {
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

// spec returns the limits for a container. If openFiles is positive, it replaces the default limit on open files.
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
		// Disable core dumps, so that a container can't write to the host. The limit is 1 rather than 0, because if
		// core_pattern is a pipe to a program, the kernel ignores every other limit.
		limits = append(limits, specs.POSIXRlimit{Type: "RLIMIT_CORE", Soft: 1, Hard: 1})
	}
	return limits
}

// dumpsToHost reports whether the kernel sends core dumps to a program or directory on the host, as described in
// core(5). Otherwise, a dump is written to the working directory, on the container's disk.
func dumpsToHost(corePattern string) bool {
	return corePattern != "" && strings.Contains("|@/", corePattern[:1]) // a pipe, a socket or an absolute path
}
