package state

import "berth/model"

// preempt stops the runs that the scheduler suggests to stop for a new run, if they are on the suggested node and the new
// run may preempt them. The desired state of their instances stays "running", so instances.afterRunEnded puts them back
// into the queue.
func (t placer) preempt(run *model.Run, s *Suggestion) {
	if node := nodes.Get(t, "id", s.Node); node == nil || !mayRunOn(t, run, node) {
		return
	}
	for _, id := range s.Preempt {
		if r := runs.Get(t, "id", id); r != nil && r.Node == s.Node && r.IsPreemptibleBy(run.Workspace, run.Priority) {
			t.runs.stop(r, model.ReasonPreempted, "it is stopped for a run with a higher priority, and goes back to the queue")
		}
	}
}
