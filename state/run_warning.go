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

// Each stop that the cluster can foresee is a warning in Run.Warnings. From there it reaches the owner's notifications,
// the API and the notice file in the container. For any other stop, the event of runRules.stop is the notification.

// endWarning is how long before the end of an instance or a run its owner is warned.
const endWarning = time.Hour

// warn writes a run with a new or changed warning, and tells the owner.
func (t runRules) warn(run *model.Run, w model.Warning) {
	n := *run
	stored := w
	stored.Fix = model.Fix{} // not stored: the advice on how to prevent the stop depends on who reads the warning
	n.Warnings = n.Warnings.With(stored)
	t.putWarned(&n, &w)
}

// putWarned writes a run, and adds the event about a warning.
func (t runRules) putWarned(n *model.Run, w *model.Warning) {
	t.put(n)
	message := "will stop at " + words.ExactTime(w.EndsAt) + ": " + w.Message
	if w.Fix.Command != "" {
		message += ". To keep it running: " + w.Fix.String()
	}
	t.addEventOf("run.ends_soon", n, w.Reason, message)
}

// describeGrace returns the end of the message for a warning whose time is that of SIGKILL. Most programs end at SIGTERM.
func describeGrace(run *model.Run, grace time.Duration) string {
	if grace == 0 {
		return ""
	}
	return " (" + run.Spec.StopSignalName() + " is sent up to " + words.Duration(grace) + " earlier)"
}

// withdrawWarning writes a run without the warning with a reason. why is the message of the event.
func (t runRules) withdrawWarning(run *model.Run, reason, why string) {
	n := *run
	n.Warnings = n.Warnings.Without(reason)
	t.put(&n)
	t.addEventOf("run.renewed", &n, "", why)
}

// placeWarnings are the warnings that follow from the node and the GPUs of a run. Commands don't write them directly:
// updatePlaceWarnings derives them.
var placeWarnings = []struct {
	reason    string
	find      func(memdb.Reader, *model.Run) model.Warning // a zero EndsAt: no warning
	withdrawn string
}{
	{model.ReasonNodeDrained, findNodeDrain, "stop canceled: no longer affected by the node drain"},
	{model.ReasonGPUDrained, findGPUDrain, "stop canceled: no longer affected by the GPU drain"},
	{model.ReasonNodeUnreachable, findLeaseEnd, "stop canceled: the run's prepaid time can be extended again"},
}

func findNodeDrain(in memdb.Reader, run *model.Run) model.Warning {
	node := nodes.Get(in, "id", run.Node)
	end := nodeDueAt(node)
	for d := range devices.Scan(in, "repair", node.ID) {
		if o := d.RepairOrder; o.IsActive() && o.DrainsHost { // the drain of an operator may have a later deadline
			end = earliestKnown(end, o.Deadline)
		}
	}
	return model.Warning{EndsAt: end, Text: message.Plain("node " + node.Name + " is draining")}
}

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

// findLeaseEnd warns if the node is unreachable and will stop the run at the end of its lease (the time paid in advance).
func findLeaseEnd(in memdb.Reader, run *model.Run) model.Warning {
	node := nodes.Get(in, "id", run.Node)
	m := billing.Meters.Get(in, run.ID)
	if node.Reachable || !m.Lease.IsDeadline || m.MaxDurationMS > 0 && max(m.GrantedMS, m.ExtendedMS) >= m.MaxDurationMS {
		return model.Warning{}
	}
	return model.Warning{
		EndsAt: m.Lease.PaidUntil,
		Text: message.New("node %s is unreachable, so the run's prepaid time can't be extended%s", node.Name, describeGrace(run, stopGrace(run))).
			Advise("The run will continue if the node comes back in time"),
	}
}

// noteWarningChange notes the nodes whose runs may need other placeWarnings after a write. was and row may be nil.
func (t *entryTx) noteWarningChange(was, row any) {
	switch now := row.(type) {
	case *model.Node:
		if old, _ := was.(*model.Node); old != nil && (old.Reachable != now.Reachable || !nodeDueAt(old).Equal(nodeDueAt(now))) {
			t.staleWarnings = append(t.staleWarnings, now.ID)
		}
	case *gpu.Device:
		if old, _ := was.(*gpu.Device); old != nil && (old.RepairOrder != now.RepairOrder || !old.DrainDeadline().Equal(now.DrainDeadline())) {
			t.staleWarnings = append(t.staleWarnings, now.Node)
		}
	case *model.Run: // a rank of a gang that has succeeded can't end the other ranks any more
		if old, _ := was.(*model.Run); old != nil && len(old.Warnings) > 0 && now.Phase == model.PhaseSucceeded {
			for i := range old.Ranks {
				t.staleWarnings = append(t.staleWarnings, old.Ranks[i].Node)
			}
		}
	}
}

// updatePlaceWarnings is called after each command.
func (t runRules) updatePlaceWarnings() {
	slices.Sort(t.staleWarnings)
	for _, node := range slices.Compact(t.staleWarnings) {
		for run := range memdb.Filter(runs.Scan(t, "node", node), isActiveAndNotStopping) {
			t.warnOfPlaces(WithGangs(t, []*model.Run{run}))
		}
	}
}

// warnOfPlaces updates the placeWarnings of a run, or of the runs of a gang. A gang ends with its first stopped rank,
// so all ranks get the earliest warning.
func (t runRules) warnOfPlaces(gang []*model.Run) {
	for _, kind := range placeWarnings {
		var first model.Warning
		for _, rank := range gang {
			if w := kind.find(t, rank); isLaterEnd(first.EndsAt, w.EndsAt) {
				first = w
			}
		}

		first.Reason = kind.reason
		for _, rank := range gang {
			run := runs.Get(t, "id", rank.ID)
			switch old := run.Warnings.Of(kind.reason); {
			case first.EndsAt.IsZero() && old != nil:
				t.withdrawWarning(run, kind.reason, kind.withdrawn)
			case !first.EndsAt.IsZero() && (old == nil || !old.EndsAt.Equal(first.EndsAt)):
				t.warn(run, first)
			}
		}
	}
}
