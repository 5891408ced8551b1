package state

import (
	"cmp"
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

// FindOutputSource returns nil if an output was deleted, or doesn't belong to a job any more.
func FindOutputSource(in memdb.Reader, o model.Output, now time.Time) *OutputSource {
	if o.Kind == model.OutputLog {
		return findLogSource(in, runs.Get(in, "id", o.Of), now)
	}
	return findResultsSource(in, volumes.Get(in, "id", o.Of))
}

// lastLinesDelay is how long the copy of a log waits for a node that can't release the GPUs of the run.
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
	s.IsReadable = !s.isAway && (!run.Unreleased || now.Sub(latestOf(run.Times.Ended, node.Since)) >= lastLinesDelay)
	return s
}

func findResultsSource(in memdb.Reader, v *model.Volume) *OutputSource {
	if v == nil || v.Purging || !v.Detached && !IsVolumeOfJob(in, v) {
		return nil
	}
	return &OutputSource{Workspace: v.Workspace, Owner: v.Owner, Job: v.Name, Node: v.Node, isAway: isOutOfReach(in, v),
		IsReadable: v.TrimIndex == 0 && whySourceIsUnusable(in, v) == "" && whyVolumeIsBusy(in, v) == ""}
}

// IsVolumeOfJob reports whether a volume was created for a job, or belongs to a job now.
func IsVolumeOfJob(in memdb.Reader, v *model.Volume) bool {
	if v.Job != "" {
		return true
	}
	inst := instances.Get(in, "id", v.Instance)
	return inst != nil && inst.Kind == model.KindJob
}

// allOutputs returns the outputs that should have a copy or have one, each once.
func allOutputs(in memdb.Reader) (all []model.Output) {
	isListed := map[model.Output]bool{}
	add := func(o model.Output) {
		if !isListed[o] {
			all, isListed[o] = append(all, o), true
		}
	}
	for run := range runs.Scan(in, "held") {
		add(LogOf(run.ID))
	}
	for v := range volumes.Scan(in, "id") {
		if v.ShowsCopy == "" && IsVolumeOfJob(in, v) {
			add(ResultsOf(v.ID))
		}
	}
	for c := range outputCopies.Scan(in, "output") {
		add(c.Output)
	}
	return all
}
