package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"berth/cluster"
	"berth/model"
	"berth/state"
	"berth/state/memdb"
)

// cloneBatch is how many clones run at once.
const cloneBatch = 100

var system = state.Caller{Role: model.RoleSystem}

// cloner adds completed copies of a job to a stopped cluster. It runs the server's state in this process and stands in
// for the nodes, because real containers would take half an hour.
type cloner struct {
	*fleet
	job      *model.Instance
	nodeName string // where the job ran

	// linkRun gives another run the job's log and volume. It finds both, because a volume has its first run's ID.
	linkRun linker

	backups map[model.SubjectKind]originalBackup
}

// originalBackup is a backup of the job's log or results, and its files.
type originalBackup struct {
	*model.Backup
	link linker
}

// cloneJob adds count copies of a job that ran on server and was backed up on worker. Both nodes must be stopped.
func (b *bench) cloneJob(name string, count int, server, worker node) {
	store := b.openServer(server.Data(), server.Name, "")
	view := must(store.Consistent(b.ctx))

	f := &fleet{b: b, servers: []*cluster.Cluster{store}}
	for n := range view.Nodes() {
		f.workers = append(f.workers, n.ID)
	}
	b.goUntilCleanup(f.sendHeartbeats)

	workspace := memdb.First(view.Workspaces(""))
	job := view.InstanceByName(workspace.ID, name)
	c := &cloner{
		fleet:    f,
		job:      job,
		nodeName: server.Name,
		linkRun:  newLinker(server, job.Run),
		backups:  map[model.SubjectKind]originalBackup{},
	}
	for _, subject := range []model.Subject{state.LogOf(job.Run), state.ResultsOf(job.Volume)} {
		backup := state.BackupToRead(view, subject)
		c.backups[subject.Kind] = originalBackup{backup, newLinker(worker, backup.ID)}
	}

	for range count / cloneBatch {
		c.submitBatch()
		c.backUp(c.finishBatch())
	}
}

func (c *cloner) submitBatch() {
	var clones []state.Command
	for range cloneBatch {
		clone := c.newInstance(0)
		clone.Workspace = c.job.Workspace
		clone.Kind = c.job.Kind
		clone.Spec = c.job.Spec
		clone.Resources.NodeSelector = c.nodeName

		// The clones are small, so that many fit at once.
		clone.Resources.CPUMilli = 100
		clone.Resources.MemoryMiB = 64
		clones = append(clones, clone)
	}
	c.proposeAll(clones, state.Caller{Principal: c.job.Owner, Role: model.RoleClusterAdmin})
}

// finishBatch reports each clone as successful once it's placed. It returns the clones' logs and results.
func (c *cloner) finishBatch() []model.Subject {
	var subjects []model.Subject
	finish := func(run *model.Run) bool {
		c.linkRun(run.ID)
		subjects = append(subjects, state.LogOf(run.ID), state.ResultsOf(run.Volume))
		return true
	}

	finished := 0
	c.b.await("placements", func() bool {
		finished += c.endRuns(model.PhaseSucceeded, model.ReasonExited, finish)
		return finished == cloneBatch
	})
	return subjects
}

// backUp completes a backup of each subject. It takes several rounds, because the state only starts a few at a time.
func (c *cloner) backUp(subjects []model.Subject) {
	server := c.leader()
	backedUp := func(s model.Subject) bool { return state.BackupToRead(server.View(), s) != nil }

	c.b.await("backups", func() bool {
		must(server.Propose(c.b.ctx, &state.UpdateBackups{Subjects: subjects}, system))

		var ends []state.Command
		for open := range server.View().OpenBackups() {
			original := c.backups[open.Subject.Kind]
			original.link(open.ID)
			ends = append(ends, &state.EndBackup{ID: open.ID, Head: original.Head, HasMetrics: original.HasMetrics})
		}
		c.proposeAll(ends, system)

		subjects = slices.DeleteFunc(subjects, backedUp)
		return len(subjects) == 0
	})
}

// linker hard-links the files of one ID under another.
type linker func(newID string)

// newLinker returns a linker for the node's files whose paths contain id.
func newLinker(n node, id string) linker {
	var dirs, files []string
	check(filepath.WalkDir(n.Data(), func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !strings.Contains(path, id) {
			return nil
		}

		if entry.IsDir() {
			dirs = append(dirs, path)
		} else {
			files = append(files, path)
		}
		return nil
	}))
	expect("there are files named after "+id, len(files) > 0, true)

	return func(newID string) {
		for _, dir := range dirs {
			check(os.MkdirAll(strings.ReplaceAll(dir, id, newID), 0o700))
		}
		for _, file := range files {
			check(os.Link(file, strings.ReplaceAll(file, id, newID)))
		}
	}
}
