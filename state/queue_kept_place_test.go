package state

import (
	"fmt"

	"berth/model"
	"berth/state/fit"
)

// placesKept: a plain restart keeps its place. A place is kept only from the restart of a working run until the next
// placement, and never for more GPUs.
func placesKept(before, after View, cmd Command) error {
	_, isRestart := cmd.(*RestartInstance)
	for i := range instances.Scan(after, "id") {
		run, old, kept := after.Run(i.Run), before.Run(i.Run), after.Run(i.KeptPlace)
		restarted := isRestart && old != nil && isActiveAndNotStopping(old) && run.StopReason == model.ReasonRestartRequested
		isPlain := restarted && i.Size == 0 && i.Resources == old.Resources && old.Spec.MaxDuration == 0 && len(old.Warnings) == 0 &&
			old.FreeHoldMS <= maxFreeHold.Milliseconds() &&
			fit.NodeStatus(after.Node(old.Node)) == 0 && drainedGPUOf(after, old) == nil && len(faultyDevicesOf(after, old)) == 0

		// A workspace can get a max duration after a run has started without one.
		outOfTime := false
		if restarted {
			limit := after.Workspace(i.Workspace).Limits.MaxDuration
			outOfTime = limit != nil && heldTime(old, after.At()).Seconds() >= float64(*limit)
		}

		switch {
		case outOfTime && kept != nil:
			return fmt.Errorf("I47: the restart of %s keeps its place beyond the max duration", i.ID)
		case isPlain && !outOfTime && kept != run:
			return fmt.Errorf("I47: the restart of %s has lost its place", i.ID)
		case kept == nil:
		case cmd != nil && before.Instance(i.ID).KeptPlace != kept.ID && !restarted:
			return fmt.Errorf("I47: %T has kept the place of run %s", cmd, kept.ID)
		case i.Resources.GPUMilli() > kept.Resources.GPUMilli(), i.NextRun == "" && run.Phase != model.PhasePending:
			return fmt.Errorf("I47: %s keeps the place of run %s for %+v, and its run is %s", i.ID, kept.ID, i.Resources, run.Phase)
		}
	}
	return nil
}
