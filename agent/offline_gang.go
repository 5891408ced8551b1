package agent

import (
	"fmt"
	"time"

	"berth/internal/retry"
	"berth/model"
)

// offlineAfter is how long heartbeats must fail before the agent takes over from the cluster. It outlasts an election.
const offlineAfter = 10 * time.Second

// stopEndedGangs stops this node's ranks of each gang that one of them has ended, as the cluster would. Otherwise
// they'd sit idle, and be billed, until the link is back.
func (a *Agent) stopEndedGangs() {
	a.mu.Lock()
	defer a.mu.Unlock()

	for run, r := range a.runners {
		ended := a.view.assignments[run]
		reason, message := gangStopReason(ended, r.reportedEnd)
		if reason == "" {
			continue
		}

		for _, other := range a.runners {
			if rank := a.view.assignments[other.run]; other.gangStop == nil && isSameGang(ended, rank) {
				other.gangStop = newEndReport(rank, model.PhaseStopped, reason, message)
				retry.Notify(other.wake)
			}
		}
	}
}

// gangStopReason returns why a rank's end stops the other ranks, or "" if it doesn't. Both arguments may be nil.
func gangStopReason(rank *model.Assignment, end *model.RunReport) (reason, message string) {
	switch {
	case rank == nil || rank.Gang == nil || end == nil:
	case end.Phase != model.PhaseSucceeded || rank.Gang.HasLauncher && rank.Gang.Rank > 0:
		return model.ReasonGangRankEnded, fmt.Sprintf("rank %d ended (%s): %s", rank.Gang.Rank, end.Phase, end.Message)
	case rank.Gang.HasLauncher:
		return model.ReasonLauncherEnded, "rank 0 finished successfully"
	}
	return "", ""
}

func isSameGang(rank, other *model.Assignment) bool {
	return other != nil && other.Gang != nil && other.Epoch == rank.Epoch && other.Gang.Ranks[0] == rank.Gang.Ranks[0]
}
