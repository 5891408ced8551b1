package scheduler

import (
	"cmp"
	"time"

	"berth/model"
	"berth/state"
)

// Decision is the result for one request: a node with devices, or a reason.
type Decision struct {
	Run              string
	Node             string // empty: not placed
	Devices          []model.DeviceAllocation
	Reason           *Reason              // nil: placed
	HasReservedPlace bool                 // not placed, but the scheduler keeps resources free for the run
	IsBackfill       bool                 // uses resources kept for a waiting run, because it will end in time
	Expected         *model.ExpectedPlace // place that a waiting run will probably get; nil: unknown
	// Preparation is what a node must do before the run fits there: stop other runs. Zero: nothing.
	Preparation   state.Suggestion
	Delay         time.Duration       // expected time until the volumes of the run and its gang are at their places
	PreemptReason model.PreemptReason // on which the run claims the resources of other runs; 0: none
}

// newSuggestion converts a decision into the form for the log entry.
func newSuggestion(d Decision) state.Suggestion {
	if d.Reason == nil {
		return state.Suggestion{Node: d.Node, Devices: d.Devices, IsBackfill: d.IsBackfill}
	}

	s := d.Preparation
	s.Reason, s.Message = string(d.Reason.Code), cmp.Or(d.Reason.Summary, d.Reason.Message)
	switch {
	case s.Node != "": // the preparation has its own kind
	case d.Reason.Final() && d.Reason.Code != CodeNoMatchingNode: // a change of labels must not end a waiting run
		s.Kind = state.SuggestFail
	default:
		s.Kind = state.SuggestWait
	}

	s.PlaceReserved = d.HasReservedPlace
	return s
}

func newDecision(d *demand, on *nodeState, chosen []int) Decision {
	out := Decision{Run: d.request.Run, Node: on.info.ID}
	if on.info.ID != d.request.Node || d.request.IsGangRank {
		out.Delay = d.request.delay
	}
	for _, i := range chosen {
		out.Devices = append(out.Devices, model.DeviceAllocation{UUID: on.info.Devices[i].UUID, Milli: d.milli})
	}
	return out
}
