package agent

import (
	"fmt"
	"time"

	"berth/internal/retry"
	"berth/model"
)

// A gang is a group of runs, called ranks, that start and stop together. In a gang with a launcher, rank 0 is the
// launcher: only it runs the user's command, which reaches the other ranks over SSH.

// offlineAfter is how long heartbeats must fail before the agent starts acting on its own. It's longer than a leader
// election takes.
const offlineAfter = 10 * time.Second

// stopEndedGangs does the cluster's job while the node is offline: if a rank on this node has exited and that ends its
// gang, it stops the gang's other local ranks. Otherwise they'd sit idle, and be billed, until the node reconnects.
func (a *Agent) stopEndedGangs() {
	a.mu.Lock()
	defer a.mu.Unlock()

	for run, r := range a.runners {
		endedRank := a.view.assignments[run]
		reason, message := gangStopReason(endedRank, r.reportedEnd)
		if reason == "" {
			continue // not a rank, still running, or its exit doesn't end the gang
		}

		for _, other := range a.runners {
			otherRank := a.view.assignments[other.run]
			if other.gangStop == nil && isSameGang(endedRank, otherRank) {
				other.gangStop = newEndReport(otherRank, model.PhaseStopped, reason, message)
				retry.Notify(other.wake)
			}
		}
	}
}

// gangStopReason returns why a rank's exit stops the other ranks, or "" if it doesn't. Both arguments may be nil.
func gangStopReason(rank *model.Assignment, end *model.RunReport) (reason, message string) {
	if rank == nil || rank.Gang == nil || end == nil {
		return "", ""
	}

	// In a gang with a launcher, the other ranks must outlive the launcher. So if one of them exits, even successfully,
	// the gang stops.
	gang := rank.Gang
	exitedBeforeLauncher := gang.HasLauncher && gang.Rank > 0
	if end.Phase != model.PhaseSucceeded || exitedBeforeLauncher {
		return model.ReasonGangRankEnded, fmt.Sprintf("rank %d ended (%s): %s", gang.Rank, end.Phase, end.Message)
	}
	if gang.HasLauncher {
		return model.ReasonLauncherEnded, "rank 0 finished successfully"
	}
	return "", ""
}

// isSameGang reports whether other, which may be nil, is in rank's gang. That's the case if the same Raft log entry
// (Epoch) assigned both to their nodes, and they have the same rank 0.
func isSameGang(rank, other *model.Assignment) bool {
	if other == nil || other.Gang == nil {
		return false
	}
	return other.Epoch == rank.Epoch && other.Gang.Ranks[0] == rank.Gang.Ranks[0]
}
