package scheduler

import (
	"testing"
	"time"

	"berth/model"
	"berth/state/statetest"
)

func TestWarningAdvancesTheLatestEnd(t *testing.T) {
	run := &model.Run{Phase: model.PhaseRunning, Desired: model.RunDesiredRunning,
		Warnings: model.Warnings{{Reason: model.ReasonAnyBudget, EndsAt: time.Unix(5, 0)}}}
	if got := latestEnd(statetest.New().View(), run); !got.Equal(run.Warnings[0].EndsAt) {
		t.Errorf("the run ends by %v", got)
	}
}

func TestTimeLimit(t *testing.T) {
	for seconds, want := range map[int64]time.Duration{0: 0, 1: model.ExpectedStartupTime + time.Second} {
		if got := timeLimit(&model.RunSpec{MaxDuration: seconds}); got != want {
			t.Errorf("a max duration of %d s: %s, want %s", seconds, got, want)
		}
	}
}

func TestEarlierTime(t *testing.T) {
	unknown, early, late := time.Time{}, time.Unix(1, 0), time.Unix(2, 0)
	for _, c := range [][3]time.Time{{unknown, unknown, unknown}, {unknown, late, late}, {late, unknown, late}, {early, late, early}, {late, early, early}} {
		if got := earlierTime(c[0], c[1]); !got.Equal(c[2]) {
			t.Errorf("of %v and %v: %v", c[0], c[1], got)
		}
	}
}
