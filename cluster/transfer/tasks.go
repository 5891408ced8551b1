package transfer

import (
	"cmp"
	"hash/crc32"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// kind is a class of tasks. Each kind has its own limits, so no task waits for a task of another kind.
type kind string

const (
	kindAwaitedMove kind = "move for a run"
	kindMove        kind = "move"
	kindRestore     kind = "restore"
	kindBackup      kind = "backup"
	kindDeletion    kind = "deletion"
	kindCheck       kind = "check"

	kindLogBackup      kind = "backup of a log"
	kindResultsBackup  kind = "backup of results"
	kindOutputDeletion kind = "deletion of an output"
	kindOutputCheck    kind = "check of an output"
)

type taskKey struct {
	kind kind
	id   string // Arrival.File, or the id of the backup
}

// task is work that the state asks for.
type task struct {
	taskKey
	volume   string        // for an output: Output.Of
	backup   *model.Backup // nil for a move or an output
	from, to string        // ids of nodes; empty: the bucket. A deletion or a check has its store in both.
	dataMiB  int64         // determines the time limits
	since    time.Time
}

// A backup is checked once in each window that follows a multiple of the interval since its creation. So a restart forgets
// nothing. The interval is no whole day, so that a host that is off at night doesn't miss all windows.
const (
	checkInterval = 23 * time.Hour // of volumes; the state has that of outputs
	checkWindow   = 4 * time.Hour
)

func isCheckDue(age time.Duration) bool {
	return age >= checkInterval && age%checkInterval < checkWindow
}

// findTasks returns the tasks that a server drives, oldest first.
func findTasks(view state.View, server string, now time.Time) []task {
	tasks := slices.Concat(findArrivals(view), findOpenBackups(view), findStoreTasks(view, now), findOutputTasks(view, now))
	if len(tasks) == 0 {
		return nil
	}
	var servers []string
	for node := range view.Nodes() {
		if node.Role == model.NodeServer && node.Reachable {
			servers = append(servers, node.ID)
		}
	}
	tasks = slices.DeleteFunc(tasks, func(t task) bool { return chooseDriver(t, servers) != server })
	slices.SortStableFunc(tasks, func(a, b task) int { return a.since.Compare(b.since) })
	return tasks
}

// chooseDriver prefers an end of the task, because the data then crosses the network only once. Otherwise the highest hash
// wins, so a server that comes or goes interrupts few tasks.
func chooseDriver(t task, servers []string) string {
	switch {
	case len(servers) == 0:
		return ""
	case slices.Contains(servers, t.from):
		return t.from
	case slices.Contains(servers, t.to):
		return t.to
	}
	hash := func(server string) uint32 { return crc32.ChecksumIEEE([]byte(server + t.volume)) }
	return slices.MaxFunc(servers, func(a, b string) int { return cmp.Compare(hash(a), hash(b)) })
}

func findArrivals(view state.View) (tasks []task) {
	for v := range view.Arrivals() {
		a := v.Arrival
		t := task{taskKey{kindMove, a.File}, v.ID, view.Backup(a.Backup), v.Node, a.Node, a.DataMiB, a.Since}
		if t.backup != nil {
			t.kind, t.from = kindRestore, t.backup.Target
		} else if a.Run != "" {
			t.kind = kindAwaitedMove
		}
		tasks = append(tasks, t)
	}
	return tasks
}

func findOpenBackups(view state.View) (tasks []task) {
	for c := range view.OpenBackups() {
		if v := view.Volume(c.Volume); v != nil && !v.Purging {
			tasks = append(tasks, task{taskKey{kindBackup, c.ID}, v.ID, c, v.Node, c.Target, v.PromisedMiB(), c.CreatedAt})
		}
	}
	return tasks
}

// findStoreTasks returns the deletions and checks. They wait while their backup node is unreachable.
func findStoreTasks(view state.View, now time.Time) (tasks []task) {
	add := func(k kind, c *model.Backup) {
		if isReachable(view, c.Target) {
			tasks = append(tasks, task{taskKey{k, c.ID}, c.Volume, c, c.Target, c.Target, c.SizeMiB, c.CreatedAt})
		}
	}
	for _, c := range view.BackupsToDelete() {
		add(kindDeletion, c)
	}
	for c := range view.AllBackups() {
		if c.IsUsable() && isCheckDue(now.Sub(c.CreatedAt)) {
			add(kindCheck, c)
		}
	}
	return tasks
}

func isReachable(view state.View, target string) bool {
	node := view.Node(target)
	return node == nil || node.Reachable
}

// findOutputTasks returns the backups, deletions and checks of logs and results.
func findOutputTasks(view state.View, now time.Time) (tasks []task) {
	for _, c := range slices.AppendSeq(view.OutputBackupsToCheck(now, checkWindow), view.UnfinishedOutputBackups()) {
		t := task{taskKey{"", c.ID}, c.Output.Of, nil, c.Target, c.Target, c.Stored.MiB, c.CreatedAt}
		switch c.Phase {
		case model.BackupOpen:
			t.kind, t.from, t.dataMiB = planOutputBackup(view, c, now)
		case model.BackupDeleting:
			t.kind = kindOutputDeletion
		case model.BackupComplete:
			t.kind = kindOutputCheck
		}
		if t.kind != "" && isReachable(view, c.Target) {
			tasks = append(tasks, t)
		}
	}
	return tasks
}

// maxLogMiB is more than a node keeps of one run.
const maxLogMiB = 64

// planOutputBackup returns the fields of the task for an open backup. The kind is empty if the source can't be read now.
func planOutputBackup(view state.View, c *model.OutputBackup, now time.Time) (k kind, from string, dataMiB int64) {
	source, earlier := state.FindOutputSource(view, c.Output, now), view.OutputBackup(c.From)
	switch {
	case source != nil && earlier != nil:
		from = earlier.Target
	case source != nil && c.From == "" && source.IsReadable:
		from = source.Node
	default:
		return "", "", 0
	}
	if c.Output.Kind == model.OutputLog {
		return kindLogBackup, from, maxLogMiB
	}
	return kindResultsBackup, from, view.Volume(c.Output.Of).SizeMiB
}
