package model

import (
	"testing"
	"time"
)

func TestFindEndCause(t *testing.T) {
	failed := Run{Phase: PhaseFailed, Reason: ReasonExited}
	succeeded := Run{Phase: PhaseSucceeded}
	cancelled := Run{Phase: PhaseStopped, StopReason: ReasonStopRequested}
	stoppedForGang := Run{Phase: PhaseStopped, StopReason: ReasonGangRankEnded}
	job := Instance{Kind: KindJob}
	job.FailoverAfter = 60
	expired := Run{Phase: PhaseLost, Reason: ReasonLeaseExpired, StopReason: ReasonGangRankEnded}
	lost := Run{Phase: PhaseLost, StopReason: ReasonGangRankEnded}
	for name, c := range map[string]struct {
		runs []Run // in the order of their ends
		want int
	}{
		"the first failure":             {[]Run{succeeded, stoppedForGang, failed, failed}, 2},
		"the launcher":                  {[]Run{succeeded, {Phase: PhaseSucceeded, StopReason: ReasonLauncherEnded}}, 0},
		"a loss that failed a process":  {[]Run{failed, lost}, 1},
		"a lease that failed a process": {[]Run{failed, expired}, 1},
		"a loss after the cancellation": {[]Run{cancelled, lost}, 0},
	} {
		var runs []*Run
		for i := range c.runs {
			c.runs[i].Times.Ended = time.Unix(int64(i), 0)
			runs = append(runs, &c.runs[i])
		}
		if got := job.FindEndCause(runs); got != runs[c.want] {
			t.Errorf("%s: the cause is %+v", name, got)
		}
	}
}
