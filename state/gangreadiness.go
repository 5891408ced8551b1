package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// The processes of a gang start together. The members first wait until all containers exist, and then until all members
// can ping each other. The nodes report these stages, and the log entry with the last report ends the wait (Run.GangWait)
// of all members. A wait never begins again, so a member that starts late after a crash or a change of the leader doesn't
// wait for members that are running.

// readiness is the stage that a member of a gang has reached before its start.
type readiness int

const (
	memberUnprepared readiness = iota
	memberCreated
	memberConnected
	memberStarted
)

// readinessOf returns the readiness of a member's run. run is nil if the run was deleted from the history.
func readinessOf(in memdb.Reader, run *model.Run) readiness {
	if run == nil || !run.Phase.CanBecome(model.PhaseStarting) {
		return memberStarted
	}
	switch node := nodes.Get(in, "id", run.Node); {
	case !node.Reachable || !node.Ready: // the latest report may be out of date
	case run.Reason == model.ReasonWaitingForGang:
		return memberCreated
	case run.Reason == model.ReasonGangConnected:
		return memberConnected
	}
	return memberUnprepared
}

// awaitsGang reports whether a run is active, isn't being stopped, and waits for the start of its gang.
func awaitsGang(run *model.Run) bool {
	return run.GangWait != "" && run.Phase.IsActive() && !endsGang(run)
}

// MissingMembers returns the runs for which a ready member of a gang waits, by rank; nil: the run waits for no member.
func MissingMembers(in memdb.Reader, run *model.Run) (missing []*model.Run) {
	if !awaitsGang(run) || readinessOf(in, run) == memberUnprepared {
		return nil
	}
	return unreadyMembers(in, run)
}

// unreadyMembers returns the members of a run's gang that haven't reached the readiness that Run.GangWait requires.
func unreadyMembers(in memdb.Reader, run *model.Run) (unready []*model.Run) {
	wanted := memberCreated
	if run.GangWait == model.GangAwaitsPings {
		wanted = memberConnected
	}
	for i := range run.Members {
		if m := runs.Get(in, "id", run.Members[i].Run); readinessOf(in, m) < wanted {
			unready = append(unready, m)
		}
	}
	return unready
}

// advanceGangs updates the waits of the gangs with members on a node, after a change of the node or of its runs.
func (t runRules) advanceGangs(node string) {
	for run := range runs.Scan(t, "connected", node) {
		if awaitsGang(run) {
			t.advanceGang(runs.Get(t, "id", run.ID))
		}
	}
}

func (t runRules) advanceGang(run *model.Run) {
	least, most, lacksVolume := memberStarted, memberUnprepared, false
	for i := range run.Members {
		m := runs.Get(t, "id", run.Members[i].Run)
		if m != nil && endsGang(m) {
			return
		}
		r := readinessOf(t, m)
		least, most = min(least, r), max(most, r)
		lacksVolume = lacksVolume || m != nil && awaitsVolume(t, m)
	}
	wait, deadline := run.GangWait, run.GangDeadline
	if most > memberUnprepared && deadline.IsZero() && !lacksVolume { // a move may take hours
		deadline = t.at.Add(model.GangStartTimeout)
	}
	switch {
	case wait == "":
		return
	case least >= memberConnected || most == memberStarted: // a member may have started before a restore
		wait, deadline = "", time.Time{}
	case least == memberCreated:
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

// setGangWait writes the wait of all members of a run's gang.
func (t runRules) setGangWait(run *model.Run, wait model.GangWait, deadline time.Time) {
	for i := range run.Members {
		if m := runs.Get(t, "id", run.Members[i].Run); m != nil {
			n := *m
			n.GangWait, n.GangDeadline = wait, deadline
			t.put(&n)
		}
	}
}

// failUnreadyMembers ends the members that have kept a gang waiting until its deadline, which also ends the gang. No
// confirmation of the nodes is needed, because no process has started.
func (t runRules) failUnreadyMembers(run *model.Run) {
	t.setGangWait(run, run.GangWait, time.Time{})
	for _, m := range unreadyMembers(t, run) {
		why := m.Message
		if node := nodes.Get(t, "id", m.Node); !node.Reachable {
			why = "the node is unreachable"
		} else if !node.Ready {
			why = "the node isn't ready: " + node.Message
		}
		t.end(m, model.PhaseFailed, model.ReasonGangNotReady, fmt.Sprintf("its gang has waited for %s, but it didn't get ready on node %s: %s",
			words.Duration(model.GangStartTimeout), nodeName(t, m.Node), why))
	}
}
