package announce

import (
	"testing"
	"time"

	"berth/model"
)

func TestFindEndCause(t *testing.T) {
	failed := model.Run{Phase: model.PhaseFailed, Reason: model.ReasonExited}
	succeeded := model.Run{Phase: model.PhaseSucceeded}
	cancelled := model.Run{Phase: model.PhaseStopped, StopReason: model.ReasonStopRequested}
	stoppedForGang := model.Run{Phase: model.PhaseStopped, StopReason: model.ReasonGangMemberEnded}
	lost := model.Run{Phase: model.PhaseLost, StopReason: model.ReasonGangMemberEnded}
	for name, c := range map[string]struct {
		runs []model.Run // in the order of their ends
		want int
	}{
		"the first failure":             {[]model.Run{succeeded, stoppedForGang, failed, failed}, 2},
		"the launcher":                  {[]model.Run{succeeded, {Phase: model.PhaseSucceeded, StopReason: model.ReasonLauncherEnded}}, 0},
		"a loss that failed a process":  {[]model.Run{failed, lost}, 1},
		"a loss after the cancellation": {[]model.Run{cancelled, lost}, 0},
	} {
		var runs []*model.Run
		for i := range c.runs {
			c.runs[i].Times.Ended = time.Unix(int64(i), 0)
			runs = append(runs, &c.runs[i])
		}
		if got := FindEndCause(runs); got != runs[c.want] {
			t.Errorf("%s: the cause is %+v", name, got)
		}
	}
}
