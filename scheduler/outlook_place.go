package scheduler

import (
	"fmt"
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// For each start that it predicts, a simulation (outlook_simulation.go) records the node, the devices and the cause.
// This file turns those into text for queue entries, such as "when train finishes on gpu-1".

// expectedPlace records where a simulation started a run, and what the run had been waiting for.
type expectedPlace struct {
	model.Place
	endsBy      time.Time     // zero if the end is unknown
	delay       time.Duration // time needed to transfer the run's volume
	preempts    bool          // the run preempts other runs
	predecessor *endedRun     // the run that made way for this one, or nil if none ended at that time
}

// endedRun is a run that has ended in a simulation.
type endedRun struct {
	*allocation
	stopped bool // it was stopped early to make way for another run
}

// findPredecessor returns the run that made way for a new run on the given node and devices. Among the runs that have
// just ended, it prefers one on the same devices, and then one on the same node. A run on another node can be the cause
// too, by bringing usage back under a limit, or by making way for a run that must start together with the new one.
func (s *simulation) findPredecessor(node string, devices []heldDevice) (best *endedRun) {
	const (
		otherNode = iota
		sameNode
		sameDevice
	)
	isReused := func(held heldDevice) bool {
		return slices.ContainsFunc(devices, func(d heldDevice) bool { return d.index == held.index })
	}

	bestScore := -1
	for i := range s.ended {
		ended := &s.ended[i]
		score := otherNode
		if ended.run.Node == node {
			score = sameNode
			if slices.ContainsFunc(ended.devices, isReused) {
				score = sameDevice
			}
		}

		if score > bestScore {
			best = ended
			bestScore = score
		}
	}
	return best
}

// explainStart says why a run starts at its expected time, as in "when train finishes on gpu-1".
func (o *outlook) explainStart(run *model.Run) string {
	view := o.present.view
	place := o.future.places[run.ID]
	at := o.future.starts[run.ID]
	if place.preempts {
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

	v := state.VolumeOf(view, run)
	switch {
	case v != nil && v.MoveFailure.RetryAt().Equal(at):
		return "when the volume move is retried"
	case place.predecessor != nil:
		return o.describeEnd(place.predecessor)
	case at.After(o.present.now):
		return "when a run ahead in the queue releases its resources"
	}
	return "resources are free now"
}

// describeEnd describes the end of the run that makes way, as in "when train finishes on gpu-1".
func (o *outlook) describeEnd(ended *endedRun) string {
	view := o.present.view
	name, _ := o.nameOf(ended.run)
	array := view.Instance(ended.run.Array)
	if name == "" {
		name = "a run in another workspace"
	} else if array != nil {
		name = "a task in " + array.Name
	}

	if ended.stopped {
		return fmt.Sprintf("when %s is stopped on %s", name, view.Node(ended.run.Node).Name)
	}
	return fmt.Sprintf("when %s finishes on %s", name, view.Node(ended.run.Node).Name)
}
