package gc

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/model"
	"berth/model/oci"
)

const (
	// minLogSize is the minimum size in bytes with which a file is counted, because many small files use up the inodes
	// of a disk.
	minLogSize = 16 << 10
	// ownerAttribute is the extended attribute of a log with the workspace and the owner of its run, as an oci.Scope.
	ownerAttribute = "user.berth.workspace"
)

// AddEndedLog marks the log of a run that has just ended with the current time and the run's workspace and owner.
// On a file system without extended attributes, the logs of all people count together. When the new
// logs take much space, AddEndedLog wakes the collector.
func (c *Collector) AddEndedLog(run string, owner oci.Scope) {
	now, path := time.Now(), filepath.Join(c.LogDir, run+".log")
	for _, name := range []string{path, path + ".1"} {
		info, err := os.Stat(name)
		if err != nil || os.Chtimes(name, now, now) != nil {
			continue
		}
		_ = unix.Setxattr(name, ownerAttribute, []byte(owner.String()), 0)
		if c.newLogBytes.Add(info.Size()) > c.limits.Load().maxLogBytes/8 {
			c.Wake()
		}
	}
}

// endedLog is the log of an ended run with its rotated file.
type endedLog struct {
	run, workspace, owner string
	size                  int64 // bytes on the disk
	ended                 time.Time
}

// deleteOrderedLogs deletes the logs of runs as the cluster has ordered, and reports the deletion once for each run. A
// missing log counts as deleted.
func (c *Collector) deleteOrderedLogs(runs []string, isReported map[string]bool) {
	maps.DeleteFunc(isReported, func(run string, _ bool) bool { return !slices.Contains(runs, run) })
	due := slices.DeleteFunc(slices.Clone(runs), func(run string) bool { return isReported[run] || c.Runs.HasContainer(run) })
	if deleted := c.deleteLogs(due); len(deleted) > 0 {
		// Only tests crash here.
		c.Crash(CrashAfterLogs)
		for _, run := range deleted {
			isReported[run] = true
		}
		c.Report(model.Report{Expired: deleted})
	}
}

// deleteLogs deletes the current and the rotated logs of runs, and returns the runs of which no file is left.
func (c *Collector) deleteLogs(runs []string) (deleted []string) {
	if len(runs) == 0 {
		return nil
	}
	entries, err := os.ReadDir(c.LogDir)
	if err != nil {
		c.warn("failed to list run logs", err)
		return nil
	}
	isDeleted := map[string]bool{}
	for _, run := range runs {
		isDeleted[run] = true
	}
	for _, entry := range entries {
		// With the added dot, both RUN.log and RUN.log.1 match.
		if run, _, isLog := strings.Cut(entry.Name()+".", ".log."); isLog && isDeleted[run] {
			if err := os.Remove(filepath.Join(c.LogDir, entry.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				c.warn("failed to delete run log; will retry", err, "run", run)
				delete(isDeleted, run)
			}
		}
	}
	return slices.Sorted(maps.Keys(isDeleted))
}

// removeLogs deletes the logs of ended runs that exceed the space for logs.
func (c *Collector) removeLogs() {
	c.newLogBytes.Store(0)
	logs, err := c.endedLogs()
	if err != nil {
		c.warn("failed to list run logs", err)
		return
	}
	space := c.logSpace(logs)
	c.areLogsNearlyFull.Store(model.IsNearlyFull(sizeOf(logs), space))
	c.deleteLogs(logsToRemove(logs, space))
}

// LogProblem returns a warning if the space for the logs of ended runs was nearly used up at the last collection, or "".
func (c *Collector) LogProblem() string {
	if !c.areLogsNearlyFull.Load() {
		return ""
	}
	return "log storage is almost full, so old logs will be deleted before they expire. " +
		"Raise logs.max_mib, free up disk space or delete old jobs: berth job prune --older-than 30d"
}

func sizeOf(logs []endedLog) (bytes int64) {
	for _, log := range logs {
		bytes += log.size
	}
	return bytes
}

// logSpace returns the space for the logs of ended runs in bytes: MaxLogBytes, but at most half of
// the space that the disk would have without these logs.
func (c *Collector) logSpace(logs []endedLog) int64 {
	var disk unix.Statfs_t
	if unix.Statfs(c.LogDir, &disk) != nil {
		return c.limits.Load().maxLogBytes
	}
	free := int64(disk.Bavail) * disk.Bsize // #nosec G115 -- the size of a disk
	return min(c.limits.Load().maxLogBytes, (free+sizeOf(logs))/2)
}

// endedLogs returns the logs of all runs that the agent doesn't manage any more.
func (c *Collector) endedLogs() ([]endedLog, error) {
	entries, err := os.ReadDir(c.LogDir)
	if err != nil {
		return nil, err
	}
	byRun := map[string]endedLog{}
	for _, entry := range entries {
		run, _, isLog := strings.Cut(entry.Name(), ".log") // also the rotated log
		var stat unix.Stat_t
		path := filepath.Join(c.LogDir, entry.Name())
		if !isLog || unix.Lstat(path, &stat) != nil || c.Runs.IsManaged(run) {
			continue
		}
		log := byRun[run]
		log.run = run
		log.size += max(stat.Blocks*512, minLogSize)
		if at := time.Unix(stat.Mtim.Unix()); at.After(log.ended) {
			log.ended = at
		}
		name := make([]byte, 128)
		if n, err := unix.Lgetxattr(path, ownerAttribute, name); err == nil {
			log.workspace, log.owner = oci.SplitScope(string(name[:n]))
		}
		byRun[run] = log
	}
	return slices.Collect(maps.Values(byRun)), nil
}

// logsToRemove returns the runs whose logs must be deleted so that the other logs fit into
// space bytes. The next log to go is the oldest log of the person with the largest logs, in the workspace with the largest
// logs. So nobody displaces the logs of a colleague or of another workspace.
func logsToRemove(logs []endedLog, space int64) (runs []string) {
	slices.SortFunc(logs, func(a, b endedLog) int {
		return cmp.Or(a.ended.Compare(b.ended), strings.Compare(a.run, b.run))
	})
	type person struct{ workspace, owner string }
	var people []person
	queues, ofPerson, ofWorkspace, total := map[person][]endedLog{}, map[person]int64{}, map[string]int64{}, int64(0)
	count := func(p person, size int64) {
		ofPerson[p] += size
		ofWorkspace[p.workspace] += size
		total += size
	}
	for _, log := range logs {
		p := person{log.workspace, log.owner}
		if queues[p] == nil {
			people = append(people, p)
		}
		queues[p] = append(queues[p], log)
		count(p, log.size)
	}
	slices.SortFunc(people, func(a, b person) int { return strings.Compare(a.workspace+a.owner, b.workspace+b.owner) })
	for total > space {
		largest := slices.MaxFunc(people, func(a, b person) int {
			return cmp.Or(cmp.Compare(ofWorkspace[a.workspace], ofWorkspace[b.workspace]), cmp.Compare(ofPerson[a], ofPerson[b]))
		})
		oldest := queues[largest][0]
		queues[largest] = queues[largest][1:]
		count(largest, -oldest.size)
		runs = append(runs, oldest.run)
	}
	return runs
}
