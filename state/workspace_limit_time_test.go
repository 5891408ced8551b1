package state

import (
	"fmt"
	"strings"

	"berth/model"
)

// showTimes prints the time limits of runs. The id of an instance stands for its latest run.
func showTimes(v View, ids []string) string {
	var out strings.Builder
	for _, id := range ids {
		run := v.Run(id)
		if run == nil {
			run = v.Run(v.Instance(id).Run)
		}
		fmt.Fprintf(&out, "%s: max duration %d, idle timeout %d\n", id, run.Spec.MaxDuration, run.Spec.IdleTimeout)
	}
	return out.String()
}

// timeLimitsHold checks I57: no waiting run has more time than its workspace allows, no active run gets more, and no run
// with GPUs has a longer idle timeout.
func timeLimitsHold(before, after View, cmd Command) error {
	_, isRestore := cmd.(*RestoreSnapshot) // takes the later end
	for r := range runs.Scan(after.txn, "live") {
		limits, old := after.Workspace(r.Workspace).Limits, before.Run(r.ID)
		isAbove := func(seconds int64, limit *int64) bool { return limit != nil && (seconds == 0 || seconds > *limit) }
		changed := old != nil && !isRestore && old.Spec.MaxDuration != r.Spec.MaxDuration
		switch pending := r.Phase == model.PhasePending; {
		case r.Kind == model.KindExternal || !pending && !isActiveAndNotStopping(r):
		case (pending || changed) && isAbove(r.Spec.MaxDuration, limits.MaxDuration):
			return fmt.Errorf("I57: run %s has a max duration of %d s, and the limit is %d s", r.ID, r.Spec.MaxDuration, *limits.MaxDuration)
		case r.Resources.GPUCount > 0 && isAbove(r.Spec.IdleTimeout, limits.IdleTimeout):
			return fmt.Errorf("I57: run %s has an idle timeout of %d s, and the limit is %d s", r.ID, r.Spec.IdleTimeout, *limits.IdleTimeout)
		}
	}
	return nil
}
