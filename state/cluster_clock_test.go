package state

import (
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
)

// After a reset of the clock, no stored time is in the future, and no expired outcome is valid again.
func TestTimesAfterClockReset(t *testing.T) {
	tx := scratch(t)()
	was := tx.at.Add(time.Hour)
	outcomes.Put(tx, &outcome{ID: "expired", Until: was.UnixMicro() - 1})
	outcomes.Put(tx, &outcome{ID: "valid", Until: was.UnixMicro()})
	tx.redateOutcomes(was)
	for id, want := range map[string]bool{"expired": false, "valid": true} {
		expectEqual(t, id, outcomes.Get(tx, "id", id) != nil, want)
	}

	tx.runs.redate(changeRow(tx, runs, "r1", func(r *model.Run) { r.ProgramError = &model.ProgramError{At: was} }), time.Hour)
	expectEqual(t, "error of a program", tx.view().Run("r1").ProgramError.At, tx.at)

	changeRow(tx, devices, "GPU-0", func(d *gpu.Device) { d.Health, d.FaultySince = gpu.Unhealthy, was })
	tx.devices.redate()
	expectEqual(t, "fault", tx.view().Device("GPU-0").FaultySince, tx.at)
}
