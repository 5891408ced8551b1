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
	kindAwaitedMove kind = "move for a run" // a move that a run is waiting for
	kindMove        kind = "move"           // moves a volume to another node
	kindRestore     kind = "restore"        // recreates a volume on a node from a backup
	kindBackup      kind = "backup"         // writes a backup
	kindDeletion    kind = "deletion"       // deletes a backup
	kindCheck       kind = "check"          // verifies a backup's integrity
)

type taskKey struct {
	kind kind
	id   string // Move.File for a move or restore, and otherwise the backup's ID
}

// task is a move, restore or backup operation that the state calls for. Every server derives the same tasks from the
// state, and chooseDriver picks the one server that drives (carries out) each of them.
type task struct {
	taskKey
	subject model.Subject // the volume, log or other data that the task is about

	// backup is the backup to write, delete or check. It's nil for a move or restore.
	backup *model.Backup
	// backupToRead is the backup to restore, copy or check, or nil if the task doesn't read one.
	backupToRead *model.Backup
	// from and to are node IDs, or empty for the bucket. For a deletion or check, both are where the backup is stored.
	from, to string

	dataMiB int64     // determines the time limits
	since   time.Time // when the move or backup was created; older tasks start first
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
	for volume := range view.IncomingVolumes() {
		move := volume.Incoming
		t := task{
			taskKey:      taskKey{kindMove, move.File},
			subject:      volume.Subject(),
			backupToRead: view.Backup(move.Backup),
			from:         volume.Node,
			to:           move.Node,
			dataMiB:      move.DataMiB,
			since:        move.Since,
		}
		if t.backupToRead != nil {
			t.kind = kindRestore
			t.from = t.backupToRead.Target
		} else if runIsWaiting := move.Run != ""; runIsWaiting {
			t.kind = kindAwaitedMove
		}
		tasks = append(tasks, t)
	}
	return tasks
}

// findBackupTasks returns a task for each backup that can be written, deleted or checked now.
func findBackupTasks(view state.View, now time.Time) (tasks []task) {
	for b := range view.OpenBackups() {
		if t, ok := writeTask(view, b, now); ok {
			tasks = append(tasks, t)
		}
	}

	for _, b := range view.BackupsToDelete() {
		tasks = append(tasks, storeTask(kindDeletion, b))
	}

	for _, b := range view.BackupsToCheck(now, checkWindow) {
		t := storeTask(kindCheck, b)
		t.backupToRead = b
		tasks = append(tasks, t)
	}

	tasks = slices.DeleteFunc(tasks, func(t task) bool { return waitsForTarget(view, t, now) })
	return postponeCompetingLayers(view, tasks)
}

// postponeCompetingLayers returns the tasks that can start now. It holds back the backup of an image layer if the
// target might not have space for it once the older layer backups are written.
//
// A backup's space only counts once it's complete. So if they all ran at once, every layer would be sent in full, and
// the last ones would then be rejected. A backup that starts later knows how much space is really left.
func postponeCompetingLayers(view state.View, tasks []task) (ready []task) {
	slices.SortStableFunc(tasks, func(a, b task) int { return a.since.Compare(b.since) })

	writingMiB := map[string]int64{} // by target
	for _, t := range tasks {
		// A blob below 1 MiB, such as a manifest, always fits. dataMiB is rounded up, so it's 1 for such a blob.
		writesLayer := t.kind == kindBackup && t.subject.Kind == model.SubjectBlob && t.dataMiB > 1
		if writesLayer {
			olderMiB := writingMiB[t.to]
			writingMiB[t.to] += t.dataMiB
			hasCompetitors := olderMiB > 0
			if hasCompetitors && writingMiB[t.to] > state.SpaceForBackup(view, t.backup, t.to) {
				continue
			}
		}
		ready = append(ready, t)
	}
	return ready
}

// writeTask returns the task that writes an open (unfinished) backup. It returns false if there's nothing to read from
// right now.
func writeTask(view state.View, b *model.Backup, now time.Time) (task, bool) {
	src := state.FindSource(view, b.Subject, now) // the original volume, log or other data
	toCopy := view.Backup(b.From)                 // b.From is set if b is a copy of another backup
	if src == nil {
		return task{}, false
	}

	t := task{
		taskKey:      taskKey{kindBackup, b.ID},
		subject:      b.Subject,
		backup:       b,
		backupToRead: toCopy,
		from:         src.Node,
		to:           b.Target,
		dataMiB:      src.SizeMiB,
		since:        b.CreatedAt,
	}

	if toCopy != nil {
		t.from = toCopy.Target
		t.dataMiB = max(src.SizeMiB, toCopy.DataMiB)
		return t, true
	}
	if b.From != "" { // the backup to copy is gone
		return task{}, false
	}

	// The task reads the original from its node. For a volume, there are no further conditions.
	if b.ReadsDisk() {
		return t, true
	}
	// Other data must be readable now, unless its node has only just disconnected.
	return t, src.IsReadable() || state.IsBrieflyAway(view.Node(src.Node), now)
}

// storeTask returns a task that involves only the store that holds b.
func storeTask(k kind, b *model.Backup) task {
	return task{
		taskKey: taskKey{k, b.ID},
		subject: b.Subject,
		backup:  b,
		from:    b.Target,
		to:      b.Target,
		dataMiB: max(b.SizeMiB, b.StoredMiB),
		since:   b.CreatedAt,
	}
}

// waitsForTarget reports whether a backup task should be postponed because the node that stores the backup is
// unreachable.
func waitsForTarget(view state.View, t task, now time.Time) bool {
	node := view.Node(t.to)
	if node == nil || node.Reachable {
		return false
	}
	if t.kind != kindBackup {
		return true
	}

	// A write goes ahead anyway if it reads a volume, or if the node has only just disconnected.
	goesAhead := t.backup.ReadsDisk() || state.IsBrieflyAway(node, now)
	return !goesAhead
}
