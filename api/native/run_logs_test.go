package native_test

import (
	"testing"
	"time"

	"berth/api/native"
	"berth/model"
)

func TestSinceBoundary(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	for since, valid := range map[string]bool{"0s": true, "-1ns": false, "2026-01-31T12:00:00Z": true, "x": false} {
		if _, err := (&native.LogRange{Since: since}).LogSpec(now); (err == nil) != valid {
			t.Errorf("since %s: %v", since, err)
		}
	}
}

func TestKeptOutput(t *testing.T) {
	run := &model.Run{ID: "r", Log: model.LogKept, LogExpiresAt: time.Date(2026, 1, 9, 3, 0, 0, 0, time.UTC)}
	if err := native.CheckOutputRetained(run); err != nil {
		t.Error(err)
	}
	run.Log = model.LogDeleted
	err := native.CheckOutputRetained(run)
	if model.CodeOf(err) != model.CodeConflict ||
		err.Error() != "conflict: logs for this run expired on 2026-01-09 03:00 UTC" {
		t.Error(err)
	}
}
