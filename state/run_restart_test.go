package state

import (
	"testing"
	"time"

	"berth/model"
)

// TestRestartCountBegins requires that a run of exactly RestartCountResetAfter begins a new series of
// restarts.
func TestRestartCountBegins(t *testing.T) {
	began := time.Unix(1_700_000_000, 0)
	for lasted, want := range map[time.Duration]bool{model.RestartCountResetAfter - 1: false, model.RestartCountResetAfter: true} {
		run := &model.Run{Times: model.RunTimes{Running: began}}
		if hasRunLong(run, began.Add(lasted)) != want {
			t.Errorf("after %s the restarts count as a new series: %v, want %v", lasted, !want, want)
		}
	}
}
