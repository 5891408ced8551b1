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
	// lastLinesDelay is how long the backup of a log waits if the node doesn't confirm that the container is gone.
	lastLinesDelay = time.Minute
	maxLogMiB      = 64 // more than a node keeps of one run
)

// LogOf returns the subject for the log and the metrics of a job's run.
func LogOf(run string) model.Subject { return model.Subject{Kind: model.SubjectLog, ID: run} }

type logKind struct{}

func (logKind) name() model.SubjectKind { return model.SubjectLog }

func (logKind) source(in memdb.Reader, id string, now time.Time) *Source {
	run := runs.Get(in, "id", id)
	if run == nil || run.Log != model.LogKept && !hasAdoptedLog(in, run) {
		return nil
	}

	job := instances.Get(in, "id", cmp.Or(run.Array, run.Instance))
	node := nodes.Get(in, "id", run.Node)
	if job == nil { // no request can name the log of a deleted job
		return nil
	}

	s := &Source{
		Workspace: run.Workspace,
		Owner:     job.Owner,
		Name:      job.Name,
		Node:      run.Node,
		SizeMiB:   maxLogMiB,
		changedAt: run.Times.Ended,
	}

	if run.Array != "" {
		s.Name = job.Name + strings.TrimPrefix(run.Instance, run.Array)
	}
	if node != nil && node.Reachable && mayStillWrite(run, node, now) {
		s.whyUnreadable = "the container may still be running"
	}
	return s
}

// hasAdoptedLog reports whether a run has a backup of its log although it is active. It has ended in a state that is lost.
func hasAdoptedLog(in memdb.Reader, run *model.Run) bool {
	return run.Phase.IsActive() && BackupToRead(in, LogOf(run.ID)) != nil
}

func mayStillWrite(run *model.Run, node *model.Node, now time.Time) bool {
	if run.Reason == model.ReasonNodeRebooted {
		return false
	}
	if run.Phase == model.PhaseLost { // the container may live until its node is back and has stopped it
		return now.Sub(latestOf(run.Times.Ended, node.Since)) < stopGrace(run)+lastLinesDelay
	}
	return run.Unreleased && now.Sub(run.Times.Ended) < lastLinesDelay
}

func (logKind) dueAt(in memdb.Reader, s *Source, last *model.Backup) time.Time {
	return dueOnce(in, s, last)
}

func (logKind) all(in memdb.Reader, isWanted func(string) bool) iter.Seq[string] {
	return mapToIDs(memdb.ScanByID(runs, in, "held", isWanted), runID)
}

func (logKind) changed(v, since View) iter.Seq[string] {
	return mapToIDs(memdb.Filter(memdb.WrittenSince(runs, v, since), func(run *model.Run) bool {
		return isLogHeld(run) || memdb.First(backupsOf(v, LogOf(run.ID))) != nil
	}), runID)
}

// overdue returns nothing: a log is late together with the results of its job, or has a failed backup.
func (logKind) overdue(memdb.Reader) iter.Seq[string] { return func(func(string) bool) {} }

func runID(run *model.Run) string { return run.ID }
