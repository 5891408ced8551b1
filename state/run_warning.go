package state

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// Every stop that the cluster can foresee is recorded as a warning in Run.Warnings. From there the warning reaches the
// owner's notifications, the API and the notice file in the container. For any other stop, the only notification is the
// event that runRules.stop adds.
//
// Most of this file deals with "place warnings", which depend on where a run is placed: its node or GPU is being
// drained, or its node is unreachable.

// endWarning is how much notice an owner gets before an instance or run ends.
const endWarning = time.Hour

// warn adds or replaces a warning on a run, stores the run and notifies its owner.
func (t runRules) warn(run *model.Run, w model.Warning) {
	// The advice on how to prevent the stop depends on who is reading, so it isn't stored.
	stored := w
	stored.Fix = model.Fix{}

	n := *run
	n.Warnings = n.Warnings.With(stored)
	t.putWarned(&n, &w)
}

// putWarned stores run n and adds the event that announces warning w.
func (t runRules) putWarned(n *model.Run, w *model.Warning) {
	t.put(n)
	message := "will stop at " + words.ExactTime(w.EndsAt) + ": " + w.Message
	if w.Fix.Command != "" {
		message += ". To keep it running: " + w.Fix.String()
	}
	t.addEventOf("run.ends_soon", n, w.Reason, message)
}

// describeGrace returns a phrase to append to a warning. A warning gives the time of SIGKILL, but most processes exit
// as soon as they receive the stop signal, so the phrase says how much earlier the stop signal is sent.
func describeGrace(run *model.Run, grace time.Duration) string {
	if grace == 0 {
		return ""
	}
	return " (" + run.Spec.StopSignalName() + " is sent up to " + words.Duration(grace) + " earlier)"
}

// withdrawWarning removes a run's warning with the given reason, stores the run and adds an event with the message why.
func (t runRules) withdrawWarning(run *model.Run, reason, why string) {
	updated := *run
	updated.Warnings = updated.Warnings.Without(reason)
	t.put(&updated)
	t.addEventOf("run.renewed", &updated, "", why)
}

// placeWarnings lists the warnings that follow from the state of a run's node and GPUs. They are never set directly.
// updatePlaceWarnings derives them from that state.
var placeWarnings = []struct {
	reason string
	// find returns the warning that a run should have. Its EndsAt is zero if the run needs none.
	find func(memdb.Reader, *model.Run) model.Warning
	// withdrawn is the message for when the warning no longer applies.
	withdrawn string
}{
	{model.ReasonNodeDrained, findNodeDrain, "stop canceled: no longer affected by the node drain"},
	{model.ReasonGPUDrained, findGPUDrain, "stop canceled: no longer affected by the GPU drain"},
	{model.ReasonNodeUnreachable, findLeaseEnd, "stop canceled: the run's prepaid time can be extended again"},
}

// findNodeDrain returns the warning for a run whose node is being drained, by an operator or for a GPU repair.
func findNodeDrain(in memdb.Reader, run *model.Run) model.Warning {
	node := nodes.Get(in, "id", run.Node)
	end := nodeDrainDueAt(node)
	for d := range devices.Scan(in, "repair", node.ID) {
		// A repair can drain the node sooner than the operator's deadline.
		if repair := d.RepairOrder; repair.IsActive() && repair.DrainsHost {
			end = earliestKnown(end, repair.Deadline)
		}
	}
	return model.Warning{EndsAt: end, Text: message.Plain("node " + node.Name + " is draining")}
}

// findGPUDrain returns the warning for a run that has a drained GPU.
func findGPUDrain(in memdb.Reader, run *model.Run) model.Warning {
	d := drainedGPUOf(in, run)
	if d == nil {
		return model.Warning{}
	}
	return model.Warning{
		EndsAt: d.DrainDeadline(),
		Text:   message.Plain(deviceName(in, d) + " has been " + d.DescribeDrains()),
	}
}

// findLeaseEnd returns the warning for a run whose node is unreachable. The node will stop the run when the run's
// lease, which is its prepaid time, runs out.
func findLeaseEnd(in memdb.Reader, run *model.Run) model.Warning {
	node := nodes.Get(in, "id", run.Node)
	meter := billing.Meters.Get(in, run.ID)
	// A node stops a run at the end of its lease only if the lease is marked as a deadline.
	if node.Reachable || !meter.Lease.IsDeadline {
		return model.Warning{}
	}
	// If the run is paid for up to its max duration, the end of the lease doesn't cut it short.
	paidToMaxDuration := meter.MaxDurationMS > 0 && max(meter.GrantedMS, meter.ExtendedMS) >= meter.MaxDurationMS
	if paidToMaxDuration {
		return model.Warning{}
	}

	grace := describeGrace(run, stopGrace(run))
	return model.Warning{
		EndsAt: meter.Lease.PaidUntil,
		Text: message.New("node %s is unreachable, so the run's prepaid time can't be extended%s", node.Name, grace).
			Advise("The run will continue if the node comes back in time"),
	}
}

// noteWarningChange is called when a row changes from before to after, either of which may be nil. It remembers the
// nodes whose runs may need their placeWarnings updated as a result.
func (t *entryTx) noteWarningChange(before, after any) {
	switch row := after.(type) {
	case *model.Node:
		old, _ := before.(*model.Node)
		if old != nil && (old.Reachable != row.Reachable || !nodeDrainDueAt(old).Equal(nodeDrainDueAt(row))) {
			t.staleWarnings = append(t.staleWarnings, row.ID)
		}
	case *gpu.Device:
		old, _ := before.(*gpu.Device)
		if old != nil && (old.RepairOrder != row.RepairOrder || !old.DrainDeadline().Equal(row.DrainDeadline())) {
			t.staleWarnings = append(t.staleWarnings, row.Node)
		}
	case *model.Run:
		// Once a rank has succeeded, a drain of its node can no longer stop the rest of its gang (the runs that start
		// and stop together with it). So the warnings of the other ranks may no longer apply.
		old, _ := before.(*model.Run)
		if old != nil && len(old.Warnings) > 0 && row.Phase == model.PhaseSucceeded {
			for i := range old.Ranks {
				t.staleWarnings = append(t.staleWarnings, old.Ranks[i].Node)
			}
		}
	}
}

// updatePlaceWarnings recomputes the placeWarnings of the runs on every node that noteWarningChange remembered. It runs
// after each state command has been applied.
func (t runRules) updatePlaceWarnings() {
	slices.Sort(t.staleWarnings)
	for _, node := range slices.Compact(t.staleWarnings) {
		for run := range memdb.Filter(runs.Scan(t, "node", node), isActiveAndNotStopping) {
			t.warnOfPlaces(WithGangs(t, []*model.Run{run}))
		}
	}
}

// warnOfPlaces updates the placeWarnings of a single run, or of all the runs in a gang. Stopping one rank stops the
// whole gang, so every rank gets the earliest warning of any of them.
func (t runRules) warnOfPlaces(gang []*model.Run) {
	for _, kind := range placeWarnings {
		soonest := soonestPlaceWarning(t, gang, kind.find)
		soonest.Reason = kind.reason
		needsWarning := !soonest.EndsAt.IsZero()

		for _, rank := range gang {
			run := runs.Get(t, "id", rank.ID)
			old := run.Warnings.Of(kind.reason)
			if !needsWarning {
				if old != nil {
					t.withdrawWarning(run, kind.reason, kind.withdrawn)
				}
				continue
			}
			if old == nil || !old.EndsAt.Equal(soonest.EndsAt) {
				t.warn(run, soonest)
			}
		}
	}
}

// soonestPlaceWarning returns the earliest warning that find returns for any run in gang. Its EndsAt is zero if no run
// needs one.
func soonestPlaceWarning(
	in memdb.Reader, gang []*model.Run, find func(memdb.Reader, *model.Run) model.Warning,
) (soonest model.Warning) {
	for _, rank := range gang {
		// isLaterEnd treats the zero time, which means no warning, as the latest.
		if w := find(in, rank); isLaterEnd(soonest.EndsAt, w.EndsAt) {
			soonest = w
		}
	}
	return soonest
}
