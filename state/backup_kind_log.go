package state

import (
	"cmp"
	"iter"
	"strings"
	"time"

	"berth/model"
	"berth/state/memdb"
)

const (
	// lastLinesDelay is how long a log's backup waits for more output if the node hasn't confirmed that the container
	// is gone.
	lastLinesDelay = time.Minute
	// maxLogMiB is an upper bound on the log that a node keeps for one run.
	maxLogMiB = 64
)

// LogOf returns the backup subject that identifies the log and metrics of a job's run.
func LogOf(run string) model.Subject { return model.Subject{Kind: model.SubjectLog, ID: run} }

// logKind is the subjectKind for the logs of jobs. A run's log is backed up once, after the run has finished.
type logKind struct{}

func (logKind) name() model.SubjectKind { return model.SubjectLog }

func (logKind) source(in memdb.Reader, id string, now time.Time) *Source {
	run := runs.Get(in, "id", id)
	if run == nil {
		return nil
	}
	if run.Log != model.LogKept && !hasAdoptedLog(in, run) {
		return nil
	}

	// Nobody can ask for a deleted job's log, so it no longer needs a backup.
	job := instances.Get(in, "id", cmp.Or(run.Array, run.Instance))
	if job == nil {
		return nil
	}

	s := &Source{
		Workspace: run.Workspace,
		Owner:     job.Owner,
		Name:      job.Name,
		Node:      run.Node,
		SizeMiB:   maxLogMiB,
		changedAt: run.EndReportedAt(),
	}
	if run.Array != "" { // append the part of the instance's ID that identifies the array task
		s.Name = job.Name + strings.TrimPrefix(run.Instance, run.Array)
	}

	node := nodes.Get(in, "id", run.Node)
	if node != nil && node.Reachable && mayStillWrite(run, node, now) {
		s.whyUnreadable = "the container may still be running"
	}
	return s
}

// hasAdoptedLog reports whether a run's log has a backup even though the run is still active. That happens if the run
// finished after the snapshot that the cluster was restored from.
func hasAdoptedLog(in memdb.Reader, run *model.Run) bool {
	return run.Phase.IsActive() && BackupToRead(in, LogOf(run.ID)) != nil
}

// mayStillWrite reports whether a finished run's container could still be adding to its log.
func mayStillWrite(run *model.Run, node *model.Node, now time.Time) bool {
	if run.Reason == model.ReasonNodeRebooted {
		return false
	}
	if run.Phase == model.PhaseLost {
		// The container may keep running until its node reconnects and stops it.
		return now.Sub(latestOf(run.EndReportedAt(), node.Since)) < stopGrace(run)+lastLinesDelay
	}

	// Unreleased means that the node hasn't confirmed yet that the run has released its devices.
	return run.Unreleased && now.Sub(run.EndReportedAt()) < lastLinesDelay
}

func (logKind) dueAt(in memdb.Reader, s *Source, last *model.Backup) time.Time {
	return dueOnce(in, s, last)
}

// all returns the finished runs whose logs are kept until their job is deleted, which is what the "held" index lists.
func (logKind) all(in memdb.Reader, isWanted func(string) bool) iter.Seq[string] {
	return mapToIDs(memdb.ScanByID(runs, in, "held", isWanted), runID)
}

func (logKind) changed(v, since View) iter.Seq[string] {
	relevant := memdb.Filter(memdb.WrittenSince(runs, v, since), func(run *model.Run) bool {
		return isLogHeld(run) || memdb.First(backupsOf(v, LogOf(run.ID))) != nil
	})
	return mapToIDs(relevant, runID)
}

// overdue returns nothing. A late log needs no report of its own: either the backup of its job's results is late too,
// or the log's backup has failed, and listSubjects includes all failures.
func (logKind) overdue(memdb.Reader) iter.Seq[string] { return func(func(string) bool) {} }

func runID(run *model.Run) string { return run.ID }
