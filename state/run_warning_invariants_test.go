package state

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/model"
)

// drainsAnnounced: a run has the warning of a drain exactly if a drain of its place, or of a place of its gang, has a deadline.
func drainsAnnounced(_, v View, _ Command) error {
	for r := range v.AllRuns() {
		if !isActiveAndNotStopping(r) || r.Node == "" {
			continue
		}
		var ofNode, ofGPU time.Time
		for _, m := range WithGangs(v, []*model.Run{r}) {
			ofNode = earliestKnown(ofNode, nodeDrainDueAt(v.Node(m.Node)))
			for d := range v.NodeDevices(m.Node) {
				if o := d.RepairOrder; o.IsActive() && o.DrainsHost {
					ofNode = earliestKnown(ofNode, o.Deadline)
				}
				if slices.ContainsFunc(m.Devices, func(a model.DeviceAllocation) bool { return a.UUID == d.UUID }) {
					ofGPU = earliestKnown(ofGPU, d.DrainDeadline())
				}
			}
		}
		for reason, want := range map[string]time.Time{model.ReasonNodeDrained: ofNode, model.ReasonGPUDrained: ofGPU} {
			if w := r.Warnings.Of(reason); (w == nil) != want.IsZero() || w != nil && !w.EndsAt.Equal(want) {
				return fmt.Errorf("I46: run %s has the warning %+v, and the deadline %s (%s)", r.ID, w, want, reason)
			}
		}
	}
	return nil
}

// stopsAnnounced: the owner hears of each stop by berth or by another person before the node does.
func stopsAnnounced(before, after View, cmd Command) error {
	for r := range after.AllRuns() {
		old, inst := before.Run(r.ID), after.Instance(r.Instance)
		if cmd == nil || old == nil || !isActiveAndNotStopping(old) || r.StopReason == "" || inst == nil || inst.Owner == "" ||
			r.Warnings.Of(r.StopReason) != nil || strings.HasSuffix(r.StopMessage, " by "+inst.Owner) ||
			r.StopReason == model.ReasonGangRankEnded || r.StopReason == model.ReasonLauncherEnded || r.Spec.IsService() && r.StopReason == model.ReasonIdle {
			continue
		}
		told := false
		for row := range events.Scan(after, "id") {
			told = told || (row.Index == after.Index() || inst.Array != "") && slices.ContainsFunc(row.Events, func(e model.Event) bool {
				return e.Notification != nil && e.Notification.User == inst.Owner || e.Type == "instance.deleted" && e.Principal == inst.Owner
			})
		}
		if !told {
			return fmt.Errorf("I46: %s isn't told of the stop of run %s: %s", inst.Owner, r.ID, r.StopMessage)
		}
	}
	return nil
}
