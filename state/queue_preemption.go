package state

import (
	"berth/internal/message"
	"berth/model"
)

// preempt stops the runs that the scheduler suggests to stop for a new run, if they are on the suggested node and the new
// run may preempt them. The desired state of their instances stays "running", so instances.afterRunEnded puts them back
// into the queue.
func (t placer) preempt(run *model.Run, s *Suggestion) {
	hasStopped := t.stopPreemptible(run, s)
	t.runs.setWaitingReason(run, s.Reason, message.Plain(s.Message), s.PlaceReserved)
	if n := *runs.Get(t, "id", run.ID); hasStopped && n.PlaceReserved && !n.HasPreempted {
		n.HasPreempted = true
		t.runs.put(&n)
	}
}

func (t placer) stopPreemptible(run *model.Run, s *Suggestion) (hasStopped bool) {
	if node := nodes.Get(t, "id", s.Node); node == nil || !mayRunOn(t, run, node) {
		return false
	}
	for _, id := range s.Preempt {
		if r := runs.Get(t, "id", id); r != nil && r.Node == s.Node && r.IsPreemptibleBy(run.Workspace, run.Priority) {
			t.runs.stop(r, model.ReasonPreempted, "preempted by a higher-priority run; will be requeued")
			hasStopped = true
		}
	}
	return hasStopped
}
