package state

import (
	"cmp"
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// OutputSource says whose an output is, and where its original is.
type OutputSource struct {
	Workspace, Owner string
	Job              string // the name
	Node             string // id; the node may have been removed
	// IsReadable reports that the node can send the output now, and that no run adds to it.
	IsReadable bool
	isAway     bool // the original is lost, or on an unreachable node
}

// FindOutputSource returns nil if an output was deleted, or needs no backup any more.
func FindOutputSource(in memdb.Reader, o model.Output, now time.Time) *OutputSource {
	if o.Kind == model.OutputLog {
		return findLogSource(in, runs.Get(in, "id", o.Of), now)
	}
	return findResultsSource(in, volumes.Get(in, "id", o.Of))
}

// lastLinesDelay is how long the backup of a log waits if the node doesn't confirm that the container is gone.
const lastLinesDelay = time.Minute

func findLogSource(in memdb.Reader, run *model.Run, now time.Time) *OutputSource {
	if run == nil || run.Log != model.LogKept {
		return nil
	}
	job, node := instances.Get(in, "id", cmp.Or(run.Array, run.Instance)), nodes.Get(in, "id", run.Node)
	if job == nil { // no request can name the log of a deleted job
		return nil
	}
	s := &OutputSource{Workspace: run.Workspace, Owner: job.Owner, Job: job.Name, Node: run.Node, isAway: node == nil || !node.Reachable}
	if _, number, isMember := model.SplitMemberRef(run.Instance); isMember {
		s.Job = model.MemberRef(job.Name, number)
	}
	switch {
	case s.isAway:
	case run.Phase == model.PhaseLost: // the container may live until its node is back and has stopped it
		s.IsReadable = now.Sub(latestOf(run.Times.Ended, node.Since)) >= stopGrace(run)+lastLinesDelay
	default:
		s.IsReadable = !run.Unreleased || now.Sub(run.Times.Ended) >= lastLinesDelay
	}
	return s
}

func findResultsSource(in memdb.Reader, v *model.Volume) *OutputSource {
	if v == nil || v.Purging {
		return nil
	}
	isInteractive := !v.Detached && !IsVolumeOfJob(in, v)
	if isInteractive && !hasOnlyBackupOfResults(in, v) {
		return nil
	}
	return &OutputSource{Workspace: v.Workspace, Owner: v.Owner, Job: v.Name, Node: v.Node, isAway: isOutOfReach(in, v),
		IsReadable: !isInteractive && v.TrimIndex == 0 && whySourceIsUnusable(in, v) == "" && whyVolumeIsBusy(in, v) == ""}
}

// hasOnlyBackupOfResults reports whether the results of a volume have a backup, and the whole volume has no newer one.
func hasOnlyBackupOfResults(in memdb.Reader, v *model.Volume) bool {
	saved, whole := SavedOutput(in, ResultsOf(v.ID)), LastBackup(in, v.ID)
	return saved != nil && (whole == nil || whole.CreatedAt.Before(saved.CreatedAt))
}

// IsVolumeOfJob reports whether a volume was created for a job, or belongs to a job now.
func IsVolumeOfJob(in memdb.Reader, v *model.Volume) bool {
	if v.Job != "" {
		return true
	}
	inst := instances.Get(in, "id", v.Instance)
	return inst != nil && inst.Kind == model.KindJob
}

// outputsOf returns the outputs that some rows belong to, and that should have a backup or have one. It may repeat an output.
func outputsOf(in memdb.Reader, someRuns iter.Seq[*model.Run], someVolumes iter.Seq[*model.Volume],
	someBackups iter.Seq[*model.OutputBackup]) iter.Seq[model.Output] {
	return func(yield func(model.Output) bool) {
		for run := range someRuns {
			if o := LogOf(run.ID); (isLogHeld(run) || hasOutputBackup(in, o)) && !yield(o) {
				return
			}
		}
		for v := range someVolumes {
			if hasResults(in, v) && !yield(ResultsOf(v.ID)) {
				return
			}
		}
		for c := range someBackups {
			if !yield(c.Output) {
				return
			}
		}
	}
}

// eachOnce returns the outputs of some lists without repetitions.
func eachOnce(lists ...iter.Seq[model.Output]) iter.Seq[model.Output] {
	return func(yield func(model.Output) bool) {
		isListed := map[model.Output]bool{}
		for _, list := range lists {
			for o := range list {
				if !isListed[o] && !yield(o) {
					return
				}
				isListed[o] = true
			}
		}
	}
}

func hasOutputBackup(in memdb.Reader, o model.Output) bool {
	return memdb.First(backupsOfOutput(in, o)) != nil
}

// hasResults reports whether the results on a volume should have a backup, or have one.
func hasResults(in memdb.Reader, v *model.Volume) bool {
	return v.ShowsBackup == "" && IsVolumeOfJob(in, v) || hasOutputBackup(in, ResultsOf(v.ID))
}
