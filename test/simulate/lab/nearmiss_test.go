package lab

import (
	"testing"
	"time"

	"berth/model"
	"berth/state"
)

func labWithRun() (*lab, *model.Run) {
	l := &lab{now: firstDay, store: state.New(), jobs: map[string]*job{"train": {}}, result: newResult(Config{})}
	run := &model.Run{Instance: "train"}
	run.Times.Assigned = l.now
	return l, run
}

func TestQuickStopsAreANearMissAndThenAViolation(t *testing.T) {
	l, run := labWithRun()
	c := &container{run: run, task: &task{}}
	for stops := 1; stops <= 8; stops++ {
		l.checkQuickStop(c)
		if r := l.result; (r.NearMisses[quickStops] == 1) != (stops >= 3) || (len(r.Violations) == 1) != (stops == 8) {
			t.Errorf("after %d stops: near misses %v, violations %v", stops, r.NearMisses, r.Violations)
		}
	}
}

func TestOvertakingIsANearMissOnlyBehindAnOlderRight(t *testing.T) {
	for priority, wantViolations := range []int{1, 0} {
		l, run := labWithRun()
		w, rival := &waitingRun{Run: run}, &waitingRun{Run: &model.Run{}}
		rival.Priority, l.queue.runs = priority, []*waitingRun{rival, w}
		for ; l.now.Sub(firstDay) <= 2*overdueSlack; l.now = l.now.Add(time.Hour) {
			l.judgeOvertaking(w, true)
		}
		if r := l.result; r.NearMisses[overtakenInLine] != 1 || len(r.Violations) != wantViolations {
			t.Errorf("behind priority %d: near misses %v, violations %v", priority, r.NearMisses, r.Violations)
		}
	}
}
