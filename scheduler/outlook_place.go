package scheduler

import (
	"fmt"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// To predict starts, a simulation runs the scheduler into the future (outlook_simulation.go). For each simulated start it
// records the place and the cause, from which the entries of the queue get texts such as "when train ends on gpu-1".

// expectedPlace says where a simulation has started a run, and why not earlier.
type expectedPlace struct {
	model.Place
	endsBy   time.Time     // zero: unknown
	delay    time.Duration // Request.delay
	borrowed bool          // other runs are stopped for the run
	after    *endedRun     // the run whose end has allowed the start; nil: no run ended at that time
}

// endedRun is a run that has ended in a simulation.
type endedRun struct {
	*allocation
	stopped bool // before its time was over, to make room
}

// findPredecessor returns the run whose end lets another run start now on devices of a node. Of the runs that have just
// ended, a run on the same devices is the best cause, and then a run on the same node. A run on another node can be the
// cause too: its end has made room under a limit, or for another rank of a gang.
func (s *simulation) findPredecessor(node string, devices []heldDevice) (best *endedRun) {
	bestScore := -1
	for i := range s.ended {
		ended := &s.ended[i]
		score := 0
		if ended.run.Node == node {
			score = 1 + boolToInt(slices.ContainsFunc(ended.devices, func(held heldDevice) bool {
				return slices.ContainsFunc(devices, func(d heldDevice) bool { return d.index == held.index })
			}))
		}

		if score > bestScore {
			best = ended
			bestScore = score
		}
	}
	return best
}

// explainStart says why a run starts at its expected time, as in "when train ends on gpu-1".
func (o *outlook) explainStart(run *model.Run) string {
	view := o.present.view
	place := o.future.places[run.ID]
	at := o.future.starts[run.ID]
	if place.borrowed {
		return "after runs on " + view.Node(place.Node).Name + " are preempted"
	}

	for r := range state.Reservations(view) {
		switch {
		case r.From.Equal(at) && r.IsHeldBy(run.Workspace, run.User) && at.After(o.present.now):
			return "when reservation " + r.Name + " starts"
		case r.Until.Equal(at):
			return "when reservation " + r.Name + " ends"
		}
	}

	for _, held := range place.Devices {
		if d := view.Device(held.UUID); d != nil && d.DrainEnd().Equal(at) {
			return "when the drain on " + d.NameOn(view.Node(d.Node).Name) + " ends"
		}
	}

	switch v := state.VolumeOf(view, run); {
	case v != nil && v.MoveFailure.RetryAt().Equal(at):
		return "when the volume move is retried"
	case place.after != nil:
		return o.describeEnd(place.after)
	case at.After(o.present.now):
		return "when a run ahead in the queue releases its resources"
	}
	return "resources are free now"
}

func (o *outlook) describeEnd(ended *endedRun) string {
	view := o.present.view
	name, _ := o.nameOf(ended.run)
	if array := view.Instance(ended.run.Array); name == "" {
		name = "a run in another workspace"
	} else if array != nil {
		name = "a task in " + array.Name
	}
	if ended.stopped {
		return fmt.Sprintf("when %s is stopped on %s", name, view.Node(ended.run.Node).Name)
	}
	return fmt.Sprintf("when %s finishes on %s", name, view.Node(ended.run.Node).Name)
}
