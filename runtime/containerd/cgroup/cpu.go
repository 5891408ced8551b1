package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"
)

// The kernel's CFS bandwidth control gives a cgroup a quota of CPU time in each period.
const (
	minCFSPeriod = 100 * time.Millisecond // the kernel's default
	maxCFSPeriod = time.Second            // the kernel's maximum
	minCFSQuota  = time.Millisecond       // the kernel's minimum

	// startQuota is enough CPU time to start a small program. For a container with a small limit, cfsLimit lengthens
	// the period until the quota reaches startQuota, and LimitCPU allows a burst of one quota. That way, the kernel
	// rarely throttles a process during startup.
	startQuota = 10 * time.Millisecond
)

// cfsLimit returns the quota and the period that limit a cgroup to milli thousandths of a core.
func cfsLimit(milli int64) (quota, period time.Duration) {
	// Pick the period whose quota is startQuota, as far as the bounds on the period allow.
	period = startQuota * wholeCore / time.Duration(milli)
	period = min(max(period, minCFSPeriod), maxCFSPeriod)

	quota = period * time.Duration(milli) / wholeCore
	return max(quota, minCFSQuota), period
}

// LimitCPU limits a cgroup's CPU time to milli thousandths of a core. It returns fs.ErrNotExist if the cgroup doesn't
// exist.
func (c FS) LimitCPU(path string, milli int64) error {
	quota, period := cfsLimit(milli)
	burst := time.Duration(0)
	if quota <= startQuota {
		burst = quota
	}
	return c.setCFS(path, quota.Microseconds(), period.Microseconds(), burst.Microseconds())
}

// setCFS limits a cgroup's CPU time to quota in each period. On Linux 5.14 and later, the cgroup can also accumulate
// unused time, up to burst. The kernel grants one quota whenever a setting is written, so the first period starts with
// the burst already available. All values are in microseconds.
func (c FS) setCFS(path string, quota, period, burst int64) error {
	type setting struct{ file, value string }
	burstFile := "cpu.max.burst"
	limits := []setting{{"cpu.max", fmt.Sprintf("%d %d", quota, period)}}
	if !c.Unified {
		burstFile = "cpu.cfs_burst_us"
		limits = []setting{{"cpu.cfs_period_us", fmt.Sprint(period)}, {"cpu.cfs_quota_us", fmt.Sprint(quota)}}
	}

	for _, limit := range limits {
		if err := writeExisting(c.file("cpu", path, limit.file), limit.value); err != nil {
			return err
		}
	}

	err := writeExisting(c.file("cpu", path, burstFile), fmt.Sprint(burst))
	if errors.Is(err, fs.ErrNotExist) { // older kernels don't support bursts
		return nil
	}
	return err
}

// cpuLimit returns the limit that LimitCPU set, in thousandths of a core, or 0 if there is none.
func (c FS) cpuLimit(path string) int64 {
	names := []string{"cpu.cfs_quota_us", "cpu.cfs_period_us"}
	if c.Unified {
		names = []string{"cpu.max"}
	}

	// In both cgroup versions, the files together read "QUOTA PERIOD". No limit is a quota of -1 or "max".
	var text string
	for _, name := range names {
		content, _ := os.ReadFile(c.file("cpu", path, name)) // a removed cgroup has no limit
		text += " " + strings.TrimSpace(string(content))
	}

	var quota, period int64
	if _, err := fmt.Sscan(text, &quota, &period); err != nil || quota <= 0 || period <= 0 {
		return 0
	}
	return (quota*wholeCore + period/2) / period // rounded to the nearest thousandth
}
