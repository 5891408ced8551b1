package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// The processes of a gang start together. The ranks first wait until all containers exist, and then until all ranks
// can ping each other. The nodes report these stages, and the log entry with the last report ends the wait (Run.GangWait)
// of all ranks. A wait never begins again, so a rank that starts late after a crash or a change of the leader doesn't
// wait for ranks that are running.

// readiness is the stage that a rank of a gang has reached before its start.
type readiness int

const (
	rankUnprepared readiness = iota
	rankCreated
	rankConnected
	rankStarted
)

// readinessOf returns the readiness of a rank's run. run is nil if the run was deleted from the history.
func readinessOf(in memdb.Reader, run *model.Run) readiness {
	if run == nil || !run.Phase.CanBecome(model.PhaseStarting) {
		return rankStarted
	}
	switch node := nodes.Get(in, "id", run.Node); {
	case !node.Reachable || !node.Ready: // the latest report may be out of date
	case run.Reason == model.ReasonWaitingForGang:
		return rankCreated
	case run.Reason == model.ReasonGangConnected:
		return rankConnected
	}
	return rankUnprepared
}

// awaitsGang reports whether a run is active, isn't being stopped, and waits for the start of its gang.
func awaitsGang(run *model.Run) bool {
	return run.GangWait != "" && run.Phase.IsActive() && !endsGang(run)
}

// MissingRanks returns the runs for which a ready rank of a gang waits, by rank; nil: the run waits for no rank.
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
		if m := runs.Get(in, "id", run.Ranks[i].Run); readinessOf(in, m) < wanted {
			unready = append(unready, m)
		}
	}
	return unready
}

// advanceGangs updates the waits of the gangs with ranks on a node, after a change of the node or of its runs.
func (t runRules) advanceGangs(node string) {
	for run := range runs.Scan(t, "connected", node) {
		if awaitsGang(run) {
			t.advanceGang(runs.Get(t, "id", run.ID))
		}
	}
}

func (t runRules) advanceGang(run *model.Run) {
	least := rankStarted
	most := rankUnprepared
	lacksVolume := false
	for i := range run.Ranks {
		m := runs.Get(t, "id", run.Ranks[i].Run)
		if m != nil && endsGang(m) {
			return
		}
		r := readinessOf(t, m)
		least = min(least, r)
		most = max(most, r)
		lacksVolume = lacksVolume || m != nil && awaitsVolume(t, m)
	}

	wait := run.GangWait
	deadline := run.GangDeadline
	if most > rankUnprepared && deadline.IsZero() && !lacksVolume { // a move may take hours
		deadline = t.at.Add(model.GangStartTimeout)
	}

	switch {
	case wait == "":
		return
	case least >= rankConnected || most == rankStarted: // a rank may have started before a restore
		wait = ""
		deadline = time.Time{}
	case least == rankCreated:
		wait = model.GangAwaitsPings
	case lacksVolume:
		wait = model.GangAwaitsVolumes
	case wait == model.GangAwaitsVolumes:
		wait = model.GangAwaitsContainers
	}

	if wait != run.GangWait || !deadline.Equal(run.GangDeadline) {
		t.setGangWait(run, wait, deadline)
	}
}

// setGangWait writes the wait of all ranks of a run's gang.
func (t runRules) setGangWait(run *model.Run, wait model.GangWait, deadline time.Time) {
	for i := range run.Ranks {
		if m := runs.Get(t, "id", run.Ranks[i].Run); m != nil {
			n := *m
			n.GangWait = wait
			n.GangDeadline = deadline
			t.put(&n)
		}
	}
}

// failUnreadyRanks ends the ranks that have kept a gang waiting until its deadline, which also ends the gang. No
// confirmation of the nodes is needed, because no process has started.
func (t runRules) failUnreadyRanks(run *model.Run) {
	t.setGangWait(run, run.GangWait, time.Time{})
	for _, m := range unreadyRanks(t, run) {
		why := m.Message
		if node := nodes.Get(t, "id", m.Node); !node.Reachable {
			why = "the node is unreachable"
		} else if !node.Ready {
			why = "the node isn't ready (" + node.Message + ")"
		}
		t.end(m, model.PhaseFailed, model.ReasonGangNotReady, fmt.Sprintf("gang timed out after %s waiting for this rank on node %s: %s",
			words.Duration(model.GangStartTimeout), nodeName(t, m.Node), why))
	}
}
