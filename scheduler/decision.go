package scheduler

import (
	"time"

	"berth/model"
	"berth/state"
)

// Decision is the scheduler's answer to one request: either a node and devices, or the reason why the run must wait.
type Decision struct {
	Run     string
	Node    string // empty if the run wasn't placed
	Devices []model.DeviceAllocation
	Reason  *Reason // nil if the run was placed

	// HasReservedPlace is true if the run wasn't placed, but the scheduler is keeping resources free for it.
	HasReservedPlace bool
	// IsBackfill is true if the run borrows resources that are reserved for a waiting run, which is allowed because it
	// will finish in time.
	IsBackfill bool
	// Expected is the node and devices that a waiting run will probably get, or nil if that's unknown.
	Expected *model.ExpectedPlace
	// Preparation asks the state to preempt the runs that must stop before this run fits. It's the zero value if there
	// is nothing to do.
	Preparation state.Suggestion
	// Delay is how long it's expected to take to transfer the volumes of the run and its gang to their nodes.
	Delay time.Duration
	// PreemptReason says why the run may preempt other runs, or is zero if it isn't preempting any.
	PreemptReason model.PreemptReason
}

// newSuggestion converts a decision to the form that goes into the Raft log, where the state checks it again.
func newSuggestion(d Decision) state.Suggestion {
	if d.Reason == nil {
		return state.Suggestion{Node: d.Node, Devices: d.Devices, IsBackfill: d.IsBackfill}
	}

	s := d.Preparation
	s.Reason = string(d.Reason.Code)
	s.Message = d.Reason.shortText()
	// If the run is preempting others, d.Preparation already has the right kind.
	if isPreempting := s.Node != ""; !isPreempting {
		s.Kind = state.SuggestWait
		// A final reason fails the run. The exception is CodeNoMatchingNode, because relabeling nodes must not fail a
		// waiting run.
		if d.Reason.Final() && d.Reason.Code != CodeNoMatchingNode {
			s.Kind = state.SuggestFail
		}
	}

	s.PlaceReserved = d.HasReservedPlace
	return s
}

// newDecision returns the decision to place a run on the chosen devices of a node.
func newDecision(d *demand, on *nodeState, chosen []int) Decision {
	out := Decision{Run: d.request.Run, Node: on.info.ID}

	// A run that stays on the node with its volume has no transfer to wait for, unless it must wait for its gang's.
	staysWithVolume := on.info.ID == d.request.Node
	if !staysWithVolume || d.request.IsGangRank {
		out.Delay = d.request.delay
	}

	for _, i := range chosen {
		out.Devices = append(out.Devices, model.DeviceAllocation{UUID: on.info.Devices[i].UUID, Milli: d.milli})
	}
	return out
}
