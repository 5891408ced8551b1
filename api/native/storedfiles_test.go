package native

import (
	"testing"
	"time"

	"berth/model"
)

func TestKeptOutput(t *testing.T) {
	run := &model.Run{ID: "r", Results: model.ResultsKept, ResultsExpireAt: time.Date(2026, 1, 9, 3, 0, 0, 0, time.UTC),
		Spec: model.RunSpec{RetentionHours: 168}}
	if err := checkOutputRetained(run); err != nil {
		t.Error(err)
	}
	run.Results = model.ResultsDeleted
	err := checkOutputRetained(run)
	if model.CodeOf(err) != model.CodeConflict || err.Error() != "conflict: the output of the run was deleted on 2026-01-09 03:00 UTC, after the retention time of 7 days: what is kept elsewhere, such as on its volume, stays" {
		t.Error(err)
	}
}
