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
	"berth/runtime/logwriter"
)

const (
	// minLogSize is the minimum that each file counts toward the log quota, in bytes. Without it, many small files
	// could use up the disk's inodes.
	minLogSize = 16 << 10
	// ownerAttribute is the extended attribute that holds the workspace and owner of a log's run, as an oci.Scope.
	ownerAttribute = "user.berth.workspace"
)

// AddEndedLog tells the collector about the log of a run that has just finished. It stamps the log's files with the
// current time and with the run's workspace and owner, which decide whose logs are deleted first when logs exceed
// their quota. On a filesystem without extended attributes, all logs count as one person's.
//
// Once the logs added since the last sweep exceed an eighth of the quota, AddEndedLog starts a sweep to enforce it.
func (c *Collector) AddEndedLog(run string, owner oci.Scope) {
	c.logs.unmeasured.Store(run, true)

	now := time.Now()
	path := filepath.Join(c.LogDir, run+".log")
	for _, name := range []string{path, path + logwriter.RotatedSuffix} {
		info, err := os.Stat(name)
		if err != nil {
			continue // the run may have no log, or no rotated one
		}
		if err := os.Chtimes(name, now, now); err != nil {
			continue
		}
		_ = unix.Setxattr(name, ownerAttribute, []byte(owner.String()), 0) // not every filesystem supports this

		added := c.newLogBytes.Add(info.Size())
		if added > c.limits.Load().maxLogBytes/8 {
			c.Sweep()
		}
	}
}

// deleteRequestedLogs deletes the logs of runs as instructed by the cluster, and reports each deletion once. A missing
// log counts as deleted. reported holds the runs that have been reported, and is updated in place.
func (c *Collector) deleteRequestedLogs(runs []string, reported map[string]bool) {
	// Forget the runs that the cluster no longer lists.
	maps.DeleteFunc(reported, func(run string, _ bool) bool { return !slices.Contains(runs, run) })

	// Skip the runs that have been reported, and those that have a container, which may still be writing its log.
	due := slices.DeleteFunc(slices.Clone(runs), func(run string) bool {
		return reported[run] || c.Runs.HasContainer(run)
	})
	deleted := c.deleteLogs(due)
	if len(deleted) == 0 {
		return
	}
	c.Crash(CrashAfterLogs) // test hook

	for _, run := range deleted {
		reported[run] = true
	}
	c.Report(model.Report{Expired: deleted})
}

// deleteLogs deletes the runs' current and rotated logs. It returns the runs that have no files left, sorted.
func (c *Collector) deleteLogs(runs []string) (deleted []string) {
	for _, run := range runs {
		var failed error
		for _, path := range c.logs.pathsOf(run) {
			if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
				failed = errors.Join(failed, err)
			}
		}

		if failed != nil {
			c.warn("failed to delete run log; will retry", failed, "run", run)
			continue
		}

		c.logs.forget(run)
		deleted = append(deleted, run)
	}

	slices.Sort(deleted)
	return deleted
}

// enforceLogQuota deletes some logs before they expire if the logs of finished runs exceed their quota, so that
// logs can't fill the disk.
func (c *Collector) enforceLogQuota() {
	c.newLogBytes.Store(0)
	c.logs.update(c.Runs)

	space := c.logQuota()
	c.logsNearlyFull.Store(model.IsNearlyFull(c.logs.bytes, space))
	if c.logs.bytes <= space {
		return
	}

	logs := slices.Collect(maps.Values(c.logs.ended))
	runs := logsToRemove(logs, space)
	runs = slices.DeleteFunc(runs, c.Runs.IsManaged) // a managed run may still need its log
	c.deleteLogs(runs)
}

// LogProblem returns a warning if the log quota was nearly used up at the last sweep, and "" otherwise.
func (c *Collector) LogProblem() string {
	if !c.logsNearlyFull.Load() {
		return ""
	}
	return "log storage is almost full, so old logs will be deleted before they expire. " +
		"Raise logs.max_mib, free up disk space or delete old jobs: berth job prune --older-than 30d"
}

// logQuota returns the quota for finished runs' logs, in bytes. It's MaxLogBytes, capped at half the space that would
// be free without those logs.
func (c *Collector) logQuota() int64 {
	var disk unix.Statfs_t
	if err := unix.Statfs(c.LogDir, &disk); err != nil {
		return c.limits.Load().maxLogBytes
	}
	free := int64(disk.Bavail) * disk.Bsize // #nosec G115 -- the size of a disk
	return min(c.limits.Load().maxLogBytes, (free+c.logs.bytes)/2)
}

// logsToRemove returns the runs whose logs must be deleted for the rest to fit in space bytes. It repeatedly picks the
// workspace that uses the most space, then the person in it who uses the most, and then that person's oldest log. That
// way nobody can push out the logs of a colleague or another workspace.
func logsToRemove(logs []endedLog, space int64) (runs []string) {
	slices.SortFunc(logs, func(a, b endedLog) int {
		return cmp.Or(a.ended.Compare(b.ended), strings.Compare(a.run, b.run))
	})

	type person struct{ workspace, owner string }
	var people []person
	queues := map[person][]endedLog{} // oldest first
	personBytes := map[person]int64{}
	workspaceBytes := map[string]int64{}
	var total int64
	// addBytes adjusts all three totals. size is negative for a log that's picked for deletion.
	addBytes := func(p person, size int64) {
		personBytes[p] += size
		workspaceBytes[p.workspace] += size
		total += size
	}

	for _, log := range logs {
		p := person{log.workspace, log.owner}
		if queues[p] == nil {
			people = append(people, p)
		}
		queues[p] = append(queues[p], log)
		addBytes(p, log.size)
	}

	// Sort the people, so that ties are always broken the same way.
	slices.SortFunc(people, func(a, b person) int {
		return strings.Compare(a.workspace+a.owner, b.workspace+b.owner)
	})

	for total > space {
		largest := slices.MaxFunc(people, func(a, b person) int {
			return cmp.Or(
				cmp.Compare(workspaceBytes[a.workspace], workspaceBytes[b.workspace]),
				cmp.Compare(personBytes[a], personBytes[b]),
			)
		})

		oldest := queues[largest][0]
		queues[largest] = queues[largest][1:]
		addBytes(largest, -oldest.size)
		runs = append(runs, oldest.run)
	}
	return runs
}
