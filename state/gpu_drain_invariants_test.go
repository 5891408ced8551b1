package state

import (
	"fmt"
	"slices"

	"berth/gpu"
	"berth/model"
)

// drainsHold checks I35.
func drainsHold(before, after View, cmd Command) error {
	for d := range after.Devices() {
		if parent := after.Device(d.Parent); parent != nil && parent.Node == d.Node && !slices.Equal(parent.Drains, d.Drains) {
			return fmt.Errorf("I35: slice %s has the drains %v, its GPU %v", d.UUID, d.Drains, parent.Drains)
		}
		isOver := slices.ContainsFunc(d.Drains, func(o gpu.Drain) bool { return o.DeadlinePassed })
		for _, h := range d.Holders {
			run, old := after.Run(h.Run), before.Run(h.Run)
			if run == nil || !isActiveAndNotStopping(run) {
				continue
			}
			if _, isRestore := cmd.(*RestoreSnapshot); isOver || d.IsDrained() && !isRestore && (old == nil || old.Node == "") {
				return fmt.Errorf("I35: run %s is on %s, which is %s", run.ID, d.UUID, d.DescribeDrains())
			}
		}
	}
	for old, d := range changes(before, after, devices) {
		if old == nil || d == nil || old.Parent != "" {
			continue
		}
		ordered := slices.DeleteFunc(slices.Clone(old.Drains), func(o gpu.Drain) bool { return o.RepairOf != "" }) // a repair ends its own drains
		if _, isRestore := cmd.(*RestoreSnapshot); len(ordered) > 0 && !d.IsDrained() && !isRestore && d.TestOrder == old.TestOrder {
			return fmt.Errorf("I35: %s is back without a test", d.UUID)
		}
		for _, drain := range ordered {
			kept := slices.ContainsFunc(d.Drains, func(o gpu.Drain) bool { return o.HasOwner(drain.By, drain.Source) })
			c, isEnable := cmd.(*EnableDevice)
			if !kept && !drain.HasEnded(after.At()) && (!isEnable || !c.All && c.Source != drain.Source) {
				return fmt.Errorf("I35: %T has ended the drain of %s %s", cmd, d.UUID, drain.Describe())
			}
		}
	}
	return nil
}

// faultPoliciesInherited: a run that hasn't ended has its own fault policy, or the present policy of its workspace.
func faultPoliciesInherited(_, v View, _ Command) error {
	for r := range v.AllRuns() {
		if !r.Phase.IsTerminal() && r.Kind != model.KindExternal &&
			(r.InheritsOnFault || r.Spec.OnFault == "") && r.Spec.OnFault != v.Workspace(r.Workspace).OnFault {
			return fmt.Errorf("run %s has the fault policy %q, its workspace %q", r.ID, r.Spec.OnFault, v.Workspace(r.Workspace).OnFault)
		}
	}
	return nil
}
