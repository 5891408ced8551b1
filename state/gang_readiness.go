package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A gang is a job whose containers, called ranks, must start their processes together. Until then, they wait in stages.
// Run.GangWait holds the current stage, and is the same on every rank:
//
//	GangAwaitsVolumes     some rank's volume is still moving to its node
//	GangAwaitsContainers  some rank has no container yet
//	GangAwaitsPings       all containers exist, but some rank can't ping the others yet
//	""                    the wait is over, and the ranks can start
//
// The nodes' reports move the gang along. Once the wait is over, it never begins again. That way, a rank that's delayed
// by a crash or leader change doesn't wait for ranks that are already running.

// readiness is how far a rank has come toward starting.
type readiness int

const (
	rankUnprepared readiness = iota // it has no container yet, or its node's report can't be trusted
	rankCreated                     // its container exists
	rankConnected                   // it can ping the other ranks
	rankStarted                     // it has started, or has already ended
)

// readinessOf returns the readiness of a rank's run. run is nil if the run was deleted from the history.
func readinessOf(in memdb.Reader, run *model.Run) readiness {
	if run == nil || !run.Phase.CanBecome(model.PhaseStarting) { // the run is already past waiting
		return rankStarted
	}

	node := nodes.Get(in, "id", run.Node)
	if !node.Reachable || !node.Ready {
		return rankUnprepared // the latest report may be out of date
	}

	switch run.Reason {
	case model.ReasonWaitingForGang:
		return rankCreated
	case model.ReasonGangConnected:
		return rankConnected
	}
	return rankUnprepared
}

// awaitsGang reports whether a run is active, isn't being stopped, and is waiting for its gang to start.
func awaitsGang(run *model.Run) bool {
	return run.GangWait != "" && run.Phase.IsActive() && !isStoppingOrUnsuccessful(run)
}

// MissingRanks returns the runs that a ready rank is waiting for, in rank order. It returns nil if the run isn't ready
// itself, or isn't waiting.
func MissingRanks(in memdb.Reader, run *model.Run) (missing []*model.Run) {
	if !awaitsGang(run) || readinessOf(in, run) == rankUnprepared {
		return nil
	}
	return unreadyRanks(in, run)
}

// unreadyRanks returns the ranks of a run's gang that haven't reached the readiness that Run.GangWait requires.
func unreadyRanks(in memdb.Reader, run *model.Run) (unready []*model.Run) {
	wanted := rankCreated
	if run.GangWait == model.GangAwaitsPings {
		wanted = rankConnected
	}

	for i := range run.Ranks {
		rank := runs.Get(in, "id", run.Ranks[i].Run)
		if readinessOf(in, rank) < wanted {
			unready = append(unready, rank)
		}
	}
	return unready
}

// advanceGangs advances every waiting gang that has a rank on the node. Call it when the node or its runs have changed.
func (t runRules) advanceGangs(node string) {
	for run := range runs.Scan(t, "connected", node) { // the ranks of placed gangs
		if awaitsGang(run) {
			t.advanceGang(runs.Get(t, "id", run.ID))
		}
	}
}

// advanceGang moves a run's gang to the stage of waiting that matches the readiness of its ranks.
func (t runRules) advanceGang(run *model.Run) {
	// Find the readiness of the slowest and the fastest rank, and whether any rank is still waiting for its volume or
	// pulling its image.
	slowest := rankStarted
	fastest := rankUnprepared
	lacksVolume := false
	pulling := false
	for i := range run.Ranks {
		rank := runs.Get(t, "id", run.Ranks[i].Run)
		if rank != nil && isStoppingOrUnsuccessful(rank) {
			return // the gang is ending, so it will never start
		}

		progress := readinessOf(t, rank)
		slowest = min(slowest, progress)
		fastest = max(fastest, progress)
		if !lacksVolume && rank != nil {
			lacksVolume = awaitsVolume(t, rank)
		}
		if isPullingImage(t, rank) {
			pulling = true
		}
	}

	if run.GangWait == "" {
		return // the gang has already been allowed to start
	}

	wait := nextGangWait(run.GangWait, slowest, fastest, lacksVolume)

	// The timeout starts when the first rank is ready, but not while a volume is moving, which can take hours. Pulling
	// an image can take as long, so a pull clears the deadline, and the timeout starts over afterward. A stalled pull
	// can't hold up the gang forever, because its node fails it.
	deadline := run.GangDeadline
	anyRankReady := fastest > rankUnprepared
	if wait == "" || pulling {
		deadline = time.Time{}
	} else if deadline.IsZero() && anyRankReady && !lacksVolume {
		deadline = t.at.Add(model.GangStartTimeout)
	}

	if wait != run.GangWait || !deadline.Equal(run.GangDeadline) {
		t.setGangWait(run, wait, deadline)
	}
}

// isPullingImage reports whether a rank's node is known to be pulling its image. rank may be nil.
func isPullingImage(in memdb.Reader, rank *model.Run) bool {
	if rank == nil || rank.Phase != model.PhasePulling || rank.Reason != model.ReasonPulling {
		return false
	}

	node := nodes.Get(in, "id", rank.Node)
	return node.Reachable && node.Ready
}

// nextGangWait returns the stage that a waiting gang should be in, or "" if its wait is over. slowest and fastest are
// the lowest and highest readiness among its ranks, and lacksVolume says whether any rank's volume is still moving.
func nextGangWait(current model.GangWait, slowest, fastest readiness, lacksVolume bool) model.GangWait {
	if fastest == rankStarted {
		return "" // the wait must have ended before, in a log entry that a restore has lost
	}
	if slowest >= rankConnected {
		return "" // all ranks are connected
	}
	if slowest == rankCreated {
		return model.GangAwaitsPings // all containers exist
	}

	// At least one rank is unprepared.
	if lacksVolume {
		return model.GangAwaitsVolumes
	}
	if current == model.GangAwaitsVolumes {
		return model.GangAwaitsContainers // the last volume has arrived
	}
	return current
}

// setGangWait stores the stage and deadline of the wait on every rank of a run's gang.
func (t runRules) setGangWait(run *model.Run, wait model.GangWait, deadline time.Time) {
	for i := range run.Ranks {
		if rank := runs.Get(t, "id", run.Ranks[i].Run); rank != nil {
			updated := *rank
			updated.GangWait = wait
			updated.GangDeadline = deadline
			t.put(&updated)
		}
	}
}

// failUnreadyRanks fails the ranks that kept a gang waiting past its deadline, which ends the whole gang. It doesn't
// need confirmation from their nodes, because no process has started.
func (t runRules) failUnreadyRanks(run *model.Run) {
	t.setGangWait(run, run.GangWait, time.Time{}) // clear the deadline, so that it doesn't come due again

	for _, rank := range unreadyRanks(t, run) {
		why := rank.Message
		node := nodes.Get(t, "id", rank.Node)
		if !node.Reachable {
			why = "the node is unreachable"
		} else if !node.Ready {
			why = "the node isn't ready (" + node.Message + ")"
		}

		message := fmt.Sprintf("gang timed out after %s waiting for this rank on node %s: %s",
			words.Duration(model.GangStartTimeout), nodeName(t, rank.Node), why)
		t.end(rank, model.PhaseFailed, model.ReasonGangNotReady, message)
	}
}
