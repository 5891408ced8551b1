package scheduler

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/state/fit"
)

// allocation describes the resources that a run holds on a node, and how long it will hold them at most.
type allocation struct {
	run         *model.Run
	usage       fit.Capacity // what is freed when the run finishes
	fromGPUPart fit.Capacity // how much of usage comes from the capacity set aside for GPU runs (NodeInfo.GPUPart)
	endsBy      time.Time    // the latest time the run can end, or zero if that's unknown
	devices     []heldDevice
}

func (a *allocation) hasEnd() bool { return !a.endsBy.IsZero() }

// heldDevice is the index of a device and how many thousandths of it a run holds.
type heldDevice struct{ index, milli int }

// latestEnd returns the latest time that r can end, or the zero time if that's unknown. For a run that is stopping, or
// that has finished but not yet released its devices, the result is in the past.
func latestEnd(view state.View, r *model.Run) time.Time {
	if isEnding(r) {
		return r.Since
	}

	var displaced time.Time // when a reservation will stop the run, which the owner can't postpone
	if w := r.Warnings.Of(model.ReasonReserved); w != nil {
		displaced = w.EndsAt
	}

	// An owner who has extended the run once may do so again, so the run's own limits don't count.
	if r.IsEndPostponed {
		return displaced
	}

	// Otherwise, take the earliest of the run's time limit, the end of its budget, the deletion of its instance, and
	// the reservation.
	end := r.LatestEnd() // when r reaches its max duration; zero if it has none or isn't running yet
	if limit := timeLimit(&r.Spec); end.IsZero() && limit > 0 {
		// The run is still starting, so count from its placement, and allow for moving its volume to the node.
		end = r.Times.Assigned.Add(timeToMove(view, r) + limit)
	}
	if w := r.Warnings.Of(model.ReasonAnyBudget); w != nil {
		end = earlierTime(end, w.EndsAt)
	}
	if inst := view.Instance(r.Instance); inst != nil && !inst.ToBeDeletedAt.IsZero() {
		grace := time.Duration(r.Spec.StopGrace) * time.Second
		end = earlierTime(end, inst.ToBeDeletedAt.Add(grace))
	}
	return earlierTime(end, displaced)
}

// LatestEnd returns the latest time that an active run can end, or the zero time if that's unknown. Unlike latestEnd,
// it relies on the run's current end even if the owner has postponed it before.
func (*Planner) LatestEnd(view state.View, run *model.Run) time.Time {
	trusted := *run
	trusted.IsEndPostponed = false
	return latestEnd(view, &trusted)
}

// isEnding reports whether r has finished or has been told to stop.
func isEnding(r *model.Run) bool { return r.Phase.IsTerminal() || r.Desired == model.RunDesiredStopped }

// timeLimit returns the longest that a run can take from placement to finish, or 0 if there is no limit. A limit on the
// lifetime of the run's instance doesn't count, since the owner can extend it.
func timeLimit(s *model.RunSpec) time.Duration {
	if s.MaxDuration == 0 {
		return 0
	}
	return model.ExpectedStartupTime + time.Duration(s.MaxDuration)*time.Second
}

// earlierTime returns the earlier of two times. If one is zero (unknown), it returns the other.
func earlierTime(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

func laterTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// maxStopTime is how long a run can take to stop, or to release its GPUs afterward, before it counts as stuck. It's
// longer than the longest grace period.
const maxStopTime = 15 * time.Minute

// isStuckEnding reports whether r has been stopping, or finished, for longer than maxStopTime.
func isStuckEnding(r *model.Run, now time.Time) bool {
	stoppingOrFinished := !r.Phase.CanBecome(model.PhaseStopping)
	return stoppingOrFinished && now.Sub(r.Since) > maxStopTime
}

// allocationsOn returns an allocation for each run that the state has on node n.
func allocationsOn(view state.View, n *nodeState, now time.Time) []allocation {
	var allocations []allocation
	for r := range view.NodeRuns(n.info.ID) {
		a := allocation{run: r, endsBy: latestEnd(view, r)}
		if isStuckEnding(r, now) {
			a.endsBy = time.Time{} // there's no telling when it will let go
		}

		if r.Phase.IsActive() {
			a.usage = fit.Capacity{CPUMilli: r.Resources.CPUMilli, MemoryMiB: r.Resources.MemoryMiB}
			a.fromGPUPart = n.info.GPUPart.UsedBy(&r.Resources)
			if r.Volume == "" { // a volume outlives the run, so its storage isn't freed
				a.usage.StorageMiB = r.Resources.StorageMiB
			}
		}

		for i := range n.info.Devices {
			for _, holder := range n.info.Devices[i].Holders {
				if holder.Run == r.ID {
					a.devices = append(a.devices, heldDevice{i, holder.Milli})
				}
			}
		}
		allocations = append(allocations, a)
	}
	return allocations
}

// newAllocation returns the allocation that a pending run would have if it were placed on node n at the given time and
// started after delay. A device that the node doesn't have gets the index -1.
func newAllocation(
	view state.View, n *nodeState, pending *model.Run, devices []model.DeviceAllocation,
	at time.Time, delay time.Duration,
) allocation {
	needs := n.info.GPUPart.Grant(pending.Resources) // fills in the node's defaults for CPU and memory

	run := *pending
	run.Resources = needs
	run.Devices = devices
	run.Phase = model.PhaseRunning
	run.Node = n.info.ID
	run.Times.Assigned = at
	run.Times.Running = at.Add(delay)

	ownEnd := latestEnd(view, &run)
	displaced := n.calendar.findStop(&run, at) // when someone else's reservation takes one of its GPUs
	a := allocation{
		run:         &run,
		usage:       fit.Capacity{CPUMilli: needs.CPUMilli, MemoryMiB: needs.MemoryMiB},
		fromGPUPart: n.info.GPUPart.UsedBy(&needs),
		endsBy:      earlierTime(ownEnd, displaced),
	}
	if run.Spec.VolumePath == "" { // a volume outlives the run, so its storage isn't freed
		a.usage.StorageMiB = needs.StorageMiB
	}

	for _, held := range devices {
		index := slices.IndexFunc(n.info.Devices, func(d gpu.Device) bool { return d.UUID == held.UUID })
		a.devices = append(a.devices, heldDevice{index, held.Milli})
	}
	return a
}

// release frees the resources of a run in n, the scheduler's copy of the node.
func (n *nodeState) release(a *allocation) {
	n.free = n.free.Plus(a.usage)
	n.freeRest = n.freeRest.Plus(a.usage).Minus(a.fromGPUPart) // freeRest excludes what is set aside for GPU runs
	if a.run.Phase.IsActive() {
		n.runs--
	}
	n.calendar.remove(func(o fit.Occupant) bool { return o.Run == a.run.ID })

	for _, held := range a.devices {
		d := &n.devices[held.index]
		d.heldMilli -= held.milli
		if a.run.Phase.IsTerminal() {
			d.status &^= fit.DeviceReleasing
		}
	}
	n.updateTotals()
}

// occupy undoes release for an active run.
func (n *nodeState) occupy(a *allocation) {
	n.calendar.restore(n.info.calendar.Calendar, a.run.ID)
	n.take(a.usage, a.fromGPUPart)
	if a.run.Phase.IsActive() {
		n.runs++
	}

	for _, held := range a.devices {
		n.devices[held.index].heldMilli += held.milli
	}
	n.updateTotals()
}
