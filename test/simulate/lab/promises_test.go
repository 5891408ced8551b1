package lab

import (
	"testing"
	"time"

	"berth/model"
)

// A user's limit can be filled by notebooks so new that watchQueue hasn't seen them.
func TestSweepIsNotBlamedForNotebooksOpenedAtOnce(t *testing.T) {
	l, err := newLab(t.Context(), Config{Days: 1, Hosts: 2})
	if err != nil {
		t.Fatal(err)
	}
	p := l.memberOf(classWorkspace)
	l.submit(&job{kind: "sweep", owner: p, gpus: 1, duration: time.Hour, arraySize: 4})
	if err := l.settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range classWorkspace.userGPUs + 1 {
		l.openNotebook(newNotebook(p, time.Hour), true, false)
	}
	if r := l.result; len(r.Refusals) != 1 || len(r.Violations) != 0 {
		t.Errorf("got refusals %v and violations %v, want only a refusal", r.Refusals, r.Violations)
	}
}

// A run is placed at 23:35, starts at 23:40, and runs for an hour.
func TestLateStartCountsTowardThePrepaidDay(t *testing.T) {
	const gpus, usdPerMinute = 30, 1
	for name, c := range map[string]struct {
		minutesBefore, minutesAfter float64 // left in the budgets before and after midnight
		overruns                    int
	}{
		"both days fit":      {25, 35, 0},
		"first day overrun":  {24, 35, 1},
		"second day overrun": {25, 34, 1},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := newLab(t.Context(), Config{Days: 1, Hosts: 2})
			if err != nil {
				t.Fatal(err)
			}
			midnight, budget := firstDay.Add(day), float64(paidWorkspace.dailyBudget)
			l.spend(firstDay, budget-c.minutesBefore*usdPerMinute)
			l.spend(midnight, budget-c.minutesAfter*usdPerMinute)
			run := &model.Run{}
			run.Times.Assigned, l.now = midnight.Add(-25*time.Minute), midnight.Add(-20*time.Minute)
			l.nodes[0].containers = []*container{{run: run, startedAt: l.now, prepaid: 25 * time.Minute,
				task: &task{job: &job{owner: l.memberOf(paidWorkspace), gpus: gpus}}}}
			for range time.Hour / tick {
				l.countMoney(tick)
				l.now = l.now.Add(tick)
			}
			if got := l.result.Violations; len(got) != c.overruns {
				t.Errorf("got violations %v, want %d", got, c.overruns)
			}
		})
	}
}
