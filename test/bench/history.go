package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"berth/agent"
	"berth/cluster"
	"berth/model"
	"berth/state"
	"berth/state/memdb"
)

var oldJobs = sized(10_000, 100)

const historyScript = "echo hello; echo 1 >$BERTH_RESULTS/output"

// measureHistory runs the same array before and after a cluster gets its history. The jobs run on the server, and the
// worker stores their backups.
func measureHistory(b *bench) {
	rack, nodes := b.startCluster(2, sweepGPUs)
	server, worker := nodes[0], nodes[1]
	server.runBackedUpJob("first")
	fresh := server.cpuTimePerTask("new")

	check(worker.Stop())
	check(server.Stop())
	check(runBench(b.ctx, func(b *bench) { b.cloneJob("first", server, worker) }))
	check(server.Start())
	check(worker.Start())
	check(rack.WaitNodes(b.ctx, len(nodes)))
	server.runBackedUpJob("second") // keeps the restart out of the measurement
	old := server.cpuTimePerTask("old")

	for pattern, perJob := range map[string]int{
		server.Data() + "/logs/*.log":                  1,
		server.Data() + "/volumes/images/*.img":        1,
		agent.BackupsDir(worker.Data()) + "/outputs/*": 2,
	} {
		expect("the nodes kept "+pattern, len(must(filepath.Glob(pattern))) > perJob*oldJobs, true)
	}
	b.record("history", samples{old}, samples{fresh})
}

func (n node) runBackedUpJob(name string) {
	n.run("run "+name+" --on "+n.Name+jobFlags+"-- sh -c", historyScript)
	n.awaitResultsBackup(name)
}

func (n node) awaitResultsBackup(job string) {
	volume := must(n.Client().Instances.Get(n.b.ctx, job)).Volume
	n.b.await("the results backup", func() bool { return !must(n.Client().Volumes.Get(n.b.ctx, volume)).ResultsBackupAt.IsZero() })
}

// cpuTimePerTask counts the whole machine, from an array's submission until its results are backed up. The array takes
// about as long as the nodes' 30-second timers, so their work counts too.
func (n node) cpuTimePerTask(name string) float64 {
	tasks := sized(120, 2)
	n.b.settle()
	before, _ := machineTimes()
	n.run(fmt.Sprintf("run -d %s --array 0-%d --on %s %s -- sh -c", name, tasks-1, n.Name, jobFlags), historyScript)
	n.run("wait", name)
	for i := range tasks {
		n.awaitResultsBackup(fmt.Sprint(name, "_", i))
	}
	after, _ := machineTimes()
	return (after - before).Seconds() / float64(tasks)
}

// cloneJob adds completed copies of a job to a stopped cluster. It runs the server's state in this process and stands
// in for the nodes, because real containers would take half an hour.
func (b *bench) cloneJob(name string, server, worker node) {
	c := b.openServer(server.Data(), server.Name, "")
	view := must(c.Consistent(b.ctx))
	f := &fleet{b: b, servers: []*cluster.Cluster{c}}
	for n := range view.Nodes() {
		f.workers = append(f.workers, n.ID)
	}
	b.goUntilCleanup(f.sendHeartbeats)

	job := view.InstanceByName(memdb.First(view.Workspaces("")).ID, name)
	backups := map[model.SubjectKind]*model.Backup{
		model.SubjectLog:     state.BackupToRead(view, state.LogOf(job.Run)),
		model.SubjectResults: state.BackupToRead(view, state.ResultsOf(job.Volume)),
	}
	linkRun := newLinker(server, job.Run) // a volume has the ID of its first run
	linkBackup := map[model.SubjectKind]func(string){}
	for kind, backup := range backups {
		linkBackup[kind] = newLinker(worker, backup.ID)
	}

	const batch = 100
	for range oldJobs / batch {
		var clones []state.Command
		for range batch {
			clone := f.newInstance(0)
			clone.Workspace, clone.Kind, clone.Spec, clone.Resources.NodeSelector = job.Workspace, job.Kind, job.Spec, server.Name
			clone.Resources.CPUMilli, clone.Resources.MemoryMiB = 100, 64 // so that many fit
			clones = append(clones, clone)
		}
		f.proposeAll(clones, state.Caller{Principal: job.Owner, Role: model.RoleClusterAdmin})
		due := &state.UpdateBackups{}
		b.await("placements", func() bool {
			f.endRuns(model.PhaseSucceeded, model.ReasonExited, func(run *model.Run) bool {
				linkRun(run.ID)
				due.Subjects = append(due.Subjects, state.LogOf(run.ID), state.ResultsOf(run.Volume))
				return true
			})
			return len(due.Subjects) == 2*batch
		})
		b.await("backups", func() bool {
			must(c.Propose(b.ctx, due, system))
			var ends []state.Command
			for open := range c.View().OpenBackups() {
				original := backups[open.Subject.Kind]
				linkBackup[open.Subject.Kind](open.ID)
				ends = append(ends, &state.EndBackup{ID: open.ID, Head: original.Head, HasMetrics: original.HasMetrics})
			}
			f.proposeAll(ends, system)
			due.Subjects = slices.DeleteFunc(due.Subjects, func(s model.Subject) bool { return state.BackupToRead(c.View(), s) != nil })
			return len(due.Subjects) == 0
		})
	}
}

var system = state.Caller{Role: model.RoleSystem}

func (f *fleet) proposeAll(commands []state.Command, by state.Caller) {
	var work errgroup.Group
	for _, cmd := range commands {
		work.Go(func() error {
			_, err := f.leader().Propose(f.b.ctx, cmd, by)
			return err
		})
	}
	check(work.Wait())
}

// newLinker finds a node's files whose paths contain an ID, and returns a function that hard-links them under another.
func newLinker(n node, id string) func(newID string) {
	var dirs, files []string
	check(filepath.WalkDir(n.Data(), func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || !strings.Contains(path, id):
		case entry.IsDir():
			dirs = append(dirs, path)
		default:
			files = append(files, path)
		}
		return err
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
