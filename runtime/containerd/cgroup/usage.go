package cgroup

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"berth/runtime"
)

// Usage returns a cgroup's resource usage. Values that can't be read, for example because the cgroup is gone, are zero.
func (c FS) Usage(path string) runtime.Usage {
	if c.Unified {
		cpuMicros := readCounter(c.file("cpu", path, "cpu.stat"), "usage_usec")
		return runtime.Usage{
			CPU:     time.Duration(cpuMicros) * time.Microsecond,
			Memory:  c.memoryInUse(path, "memory.current", "active_file", "inactive_file"),
			Written: c.writtenBytes(path),
		}
	}

	cpuNanos := readNumber(c.file("cpuacct", path, "cpuacct.usage"))
	return runtime.Usage{
		CPU:     time.Duration(cpuNanos),
		Memory:  c.memoryInUse(path, "memory.usage_in_bytes", "total_active_file", "total_inactive_file"),
		Written: c.writtenBytes(path),
	}
}

// writtenBytes returns how much a cgroup's processes, and the children they have reaped, have written to files. Sockets
// and pipes don't count. It reads per-process counters, because the cgroup's own I/O counters miss network filesystems.
func (c FS) writtenBytes(path string) (sum int64) {
	pids, _ := os.ReadFile(c.file("pids", path, "cgroup.procs")) // a removed cgroup has no processes
	for pid := range strings.FieldsSeq(string(pids)) {
		sum += readCounter("/proc/"+pid+"/io", "write_bytes:")
	}
	return sum
}

// memoryInUse returns a cgroup's memory usage, not counting the page cache, which the kernel drops when it needs
// memory. cacheKeys are the page cache's keys in memory.stat.
func (c FS) memoryInUse(path, totalFile string, cacheKeys ...string) int64 {
	cache, err := sumCounters(c.file("memory", path, "memory.stat"), cacheKeys...)
	if err != nil {
		return 0
	}
	total := readNumber(c.file("memory", path, totalFile))
	return max(0, total-cache)
}

// OOMKills returns how many of the cgroup's processes the OOM killer has killed, or 0 if the cgroup doesn't exist.
func (c FS) OOMKills(path string) int64 {
	name := "memory.oom_control"
	if c.Unified {
		name = "memory.events"
	}
	return readCounter(c.file("memory", path, name), "oom_kill")
}

// UnwrittenBytes returns the size of the cgroup's page cache that is dirty or under writeback.
func (c FS) UnwrittenBytes(path string) (int64, error) {
	keys := []string{"total_dirty", "total_writeback"}
	if c.Unified {
		keys = []string{"file_dirty", "file_writeback"}
	}

	sum, err := sumCounters(c.file("memory", path, "memory.stat"), keys...)
	if errors.Is(err, fs.ErrNotExist) { // no container has been created yet
		return 0, nil
	}
	return sum, err
}

// sumCounters adds up the values of the given keys in a file of "key value" lines.
func sumCounters(file string, keys ...string) (sum int64, err error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}

	for line := range strings.Lines(string(content)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if slices.Contains(keys, key) {
			number, _ := strconv.ParseInt(value, 10, 64) // a malformed value counts as 0
			sum += number
		}
	}
	return sum, nil
}

// readCounter returns the value of key in a file of "key value" lines, or 0 if it can't be read.
func readCounter(file, key string) int64 {
	count, _ := sumCounters(file, key)
	return count
}

// readNumber reads a file that contains a single number. It returns 0 on any error.
func readNumber(file string) int64 {
	content, _ := os.ReadFile(file)
	number, _ := strconv.ParseInt(strings.TrimSpace(string(content)), 10, 64)
	return number
}
