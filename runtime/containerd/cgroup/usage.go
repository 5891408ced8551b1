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

// Usage returns zero for quantities that can't be read, such as those of a missing cgroup.
func (c FS) Usage(path string) runtime.Usage {
	if c.Unified {
		return runtime.Usage{
			CPU:     time.Duration(readCounter(c.file("cpu", path, "cpu.stat"), "usage_usec")) * time.Microsecond,
			Memory:  c.memoryInUse(path, "memory.current", "active_file", "inactive_file"),
			Written: c.writtenBytes(path),
		}
	}

	return runtime.Usage{
		CPU:     time.Duration(readNumber(c.file("cpuacct", path, "cpuacct.usage"))),
		Memory:  c.memoryInUse(path, "memory.usage_in_bytes", "total_active_file", "total_inactive_file"),
		Written: c.writtenBytes(path),
	}
}

// writtenBytes returns how much the processes of a cgroup, and the children that they have waited for, have written to
// files. Sockets and pipes don't count. The cgroup's own I/O counters won't do, because they miss network filesystems.
func (c FS) writtenBytes(path string) (sum int64) {
	pids, _ := os.ReadFile(c.file("pids", path, "cgroup.procs"))
	for pid := range strings.FieldsSeq(string(pids)) {
		sum += readCounter("/proc/"+pid+"/io", "write_bytes:")
	}
	return sum
}

// memoryInUse returns the memory of a cgroup without the page cache of files, which the kernel drops
// when it needs memory. cacheKeys are the page cache's keys in memory.stat.
func (c FS) memoryInUse(path, totalFile string, cacheKeys ...string) int64 {
	cache, err := sumCounters(c.file("memory", path, "memory.stat"), cacheKeys...)
	if err != nil {
		return 0
	}
	return max(0, readNumber(c.file("memory", path, totalFile))-cache)
}

// OOMKills returns how many processes of the cgroup the kernel has killed because of a lack of
// memory. The result is 0 if the cgroup doesn't exist.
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
	if errors.Is(err, fs.ErrNotExist) { // there was no container yet
		return 0, nil
	}
	return sum, err
}

// sumCounters returns the sum of some numbers in a file of a cgroup with a key and a number in each line.
func sumCounters(file string, keys ...string) (sum int64, err error) {
	content, err := os.ReadFile(file)
	for line := range strings.Lines(string(content)) {
		if key, value, _ := strings.Cut(strings.TrimSpace(line), " "); slices.Contains(keys, key) {
			number, _ := strconv.ParseInt(value, 10, 64)
			sum += number
		}
	}
	return sum, err
}

// readCounter returns the number after key in a file of a cgroup, or 0.
func readCounter(file, key string) int64 {
	count, _ := sumCounters(file, key)
	return count
}

// readNumber returns the only number in a file, or 0.
func readNumber(file string) int64 {
	content, _ := os.ReadFile(file)
	number, _ := strconv.ParseInt(strings.TrimSpace(string(content)), 10, 64)
	return number
}
