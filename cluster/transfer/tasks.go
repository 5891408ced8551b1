package transfer

import (
	"cmp"
	"hash/crc32"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// kind is a type of task. Each kind has its own limits, so a task never waits for one of a different kind.
type kind string

const (
	kindAwaitedMove kind = "move for a run"
	kindMove        kind = "move"
	kindRestore     kind = "restore"
	kindBackup      kind = "backup"
	kindDeletion    kind = "deletion"
	kindCheck       kind = "check"
)

type taskKey struct {
	kind kind
	id   string // Move.File for a move or restore, and otherwise the backup's ID
}

// task is a move, restore or backup operation that the state calls for.
type task struct {
	taskKey
	subject model.Subject

	// backup is the backup to write, delete or check. It's nil for a move or restore.
	backup *model.Backup
	// read is the backup to restore, copy or check, or nil if the task doesn't read one.
	read *model.Backup
	// from and to are node IDs, or empty for the bucket. For a deletion or check, both are the backup's target.
	from, to string

	dataMiB int64 // determines the time limits
	since   time.Time
}

// checkWindow is how long a backup remains due for an integrity check.
const checkWindow = 4 * time.Hour

// findTasks returns the tasks that a server drives, oldest first.
func findTasks(view state.View, server string, now time.Time) []task {
	tasks := slices.Concat(findIncoming(view), findBackupTasks(view, now))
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

// chooseDriver returns the server that should drive a task. It prefers the source or target, so that the data crosses
// the network only once. Otherwise, the highest hash wins, so that few tasks move when a server comes or goes.
func chooseDriver(t task, servers []string) string {
	switch {
	case len(servers) == 0:
		return ""
	case slices.Contains(servers, t.from):
		return t.from
	case slices.Contains(servers, t.to):
		return t.to
	}

	hash := func(server string) uint32 { return crc32.ChecksumIEEE([]byte(server + t.subject.ID)) }
	return slices.MaxFunc(servers, func(a, b string) int { return cmp.Compare(hash(a), hash(b)) })
}

// findIncoming returns a task for each volume that's being moved or restored.
func findIncoming(view state.View) (tasks []task) {
	for v := range view.IncomingVolumes() {
		a := v.Incoming
		t := task{taskKey{kindMove, a.File}, v.Subject(), nil, view.Backup(a.Backup), v.Node, a.Node, a.DataMiB, a.Since}
		if t.read != nil {
			t.kind = kindRestore
			t.from = t.read.Target
		} else if a.Run != "" {
			t.kind = kindAwaitedMove
		}
		tasks = append(tasks, t)
	}
	return tasks
}

// findBackupTasks returns a task for each backup that can be written, deleted or checked now.
func findBackupTasks(view state.View, now time.Time) (tasks []task) {
	for b := range view.OpenBackups() {
		s := state.FindSource(view, b.Subject, now)
		read := view.Backup(b.From)
		switch t := (task{taskKey{kindBackup, b.ID}, b.Subject, b, read, "", b.Target, 0, b.CreatedAt}); {
		case s == nil:
		case read != nil:
			t.from = read.Target
			t.dataMiB = max(s.SizeMiB, read.DataMiB)
			tasks = append(tasks, t)
		case b.ReadsDisk() || b.From == "" && (s.IsReadable() || state.IsBrieflyAway(view.Node(s.Node), now)):
			t.from = s.Node
			t.dataMiB = s.SizeMiB
			tasks = append(tasks, t)
		}
	}

	for _, b := range view.BackupsToDelete() {
		tasks = append(tasks, task{taskKey{kindDeletion, b.ID}, b.Subject, b, nil, b.Target, b.Target, max(b.SizeMiB, b.StoredMiB), b.CreatedAt})
	}

	for _, b := range view.BackupsToCheck(now, checkWindow) {
		tasks = append(tasks, task{taskKey{kindCheck, b.ID}, b.Subject, b, b, b.Target, b.Target, max(b.SizeMiB, b.StoredMiB), b.CreatedAt})
	}

	return slices.DeleteFunc(tasks, func(t task) bool { // these wait for their target
		node := view.Node(t.to)
		return node != nil && !node.Reachable && (t.kind != kindBackup || !t.backup.ReadsDisk() && !state.IsBrieflyAway(node, now))
	})
}
