package agent

import (
	"cmp"
	"context"
	"time"

	"berth/agent/checkpoint"
	"berth/internal/words"
	"berth/model"
)

// When a run's process exits, restarting it is normally up to the cluster, which may pick other GPUs or another node.
// But if the leader stays unreachable for the whole restart delay, the agent replaces the container itself. This is
// called a local restart. The new container belongs to the same run, with the same time limits, GPUs, volume and ports,
// so it needs nothing that the cluster hasn't already granted.
//
// The run's lifecycle is its record in the agent's checkpoint file, and keeps count of its local restarts.

// leaderPollInterval is how often a run that's waiting for a local restart tries to reach the leader.
const leaderPollInterval = 2 * time.Second

// stepRestart returns the next action toward a local restart. The run's process has exited, and end is the final report
// that describes the exit. If ok is false, there will be no local restart, and the run should finish.
func stepRestart(in input, end *model.RunReport) (_ action, ok bool) {
	p := &in.progress
	if !in.canRestart(end) {
		return action{}, false
	}

	// Don't restart a run that has used up its restarts, or that would have to be stopped right away.
	count, due := in.nextRestart()
	deadline, _ := p.lifecycle.Deadline()
	pastDeadline := deadline.Kill != 0 && max(due, in.now) >= milliseconds(deadline.Term)
	if in.assignment.RestartPolicy.IsExceededBy(count) || pastDeadline {
		return action{}, false
	}

	// Try to reach the leader at least once, and keep trying until the restart is due.
	triedLeader := p.leaderMissedAt != 0
	nextPoll := p.leaderMissedAt + leaderPollInterval
	switch {
	case !triedLeader:
		return action{do: doFindLeader}, true
	case in.now >= due:
		return action{do: doRestart, end: end}, true
	case in.now >= nextPoll:
		return action{do: doFindLeader}, true
	}
	return action{do: doNothing, until: min(due, nextPoll)}, true
}

// canRestart reports whether the run qualifies for a local restart: its policy calls for one, the leader hasn't
// answered, and the process exited on its own during this boot.
func (in *input) canRestart(end *model.RunReport) bool {
	policy := in.assignment.RestartPolicy
	if end == nil || policy == nil || !policy.ShouldRestart(end.Phase) {
		return false
	}

	p := &in.progress
	stoppedByAgent := p.end != nil
	startedThisBoot := p.lifecycle.StartedMS != 0 && p.lifecycle.BootID == in.bootID
	return !p.leaderFound && !stoppedByAgent && startedThisBoot
}

// nextRestart returns what the run's restart count would be after another restart, and when that restart is due.
func (in *input) nextRestart() (count int, due time.Duration) {
	lifecycle := &in.progress.lifecycle
	previous := cmp.Or(lifecycle.Restarts.Count, in.assignment.Restarts)
	ranLong := milliseconds(in.processAgeMS()) >= model.RestartCountResetAfter
	count, delay := model.CountRestart(in.assignment.Kind, previous, ranLong)

	exitedAt := milliseconds(lifecycle.StartedMS + in.livedMS())
	return count, exitedAt + delay
}

// processAgeMS returns how long the run's latest process has run. Unlike livedMS, it leaves out the processes that
// local restarts have replaced.
func (in *input) processAgeMS() int64 {
	return in.livedMS() - in.progress.lifecycle.Restarts.EarlierMS
}

// isRestarting reports whether the agent has decided on a local restart, and the new process hasn't started yet.
func (in *input) isRestarting() bool {
	l := &in.progress.lifecycle
	return l.Restarts.Total > 0 && l.StartedMS == 0 && l.BootID == in.bootID
}

// findLeader checks whether the leader is reachable. As a ping, it asks for permission to start (GoAhead), and ignores
// the answer.
func (r *runner) findLeader(ctx context.Context) {
	a := r.agent
	ctx, cancel := context.WithTimeout(ctx, model.GoAheadWindow)
	defer cancel()

	if _, err := a.cfg.Cluster.GoAhead(ctx, r.run, a.bootTimestamp()); err != nil {
		r.progress.leaderMissedAt = a.cfg.Boottime()
		return
	}
	r.progress.leaderFound = true
}

// restart records the decision to restart the run locally. The runner's next actions then delete the old container and
// start a new one. It returns an error only if the checkpoint can't be written.
func (r *runner) restart(end *model.RunReport, in input) error {
	p := &r.progress
	count, _ := in.nextRestart()

	lifecycle := p.lifecycle
	lifecycle.Restarts = model.LocalRestarts{
		Total:     lifecycle.Restarts.Total + 1,
		Count:     count,
		EarlierMS: in.livedMS(),
		LastExit:  end.Message,
	}
	lifecycle.FirstStartedMS = cmp.Or(lifecycle.FirstStartedMS, lifecycle.StartedMS)
	lifecycle.StartedMS = 0 // marks the restart as pending, until the new process starts
	lifecycle.Origin = time.Time{}
	lifecycle.LivedMS = in.livedMS()
	lifecycle.Health = checkpoint.PassedChecks{} // the new process may fail its checks while it loads
	if err := r.saveLifecycle(lifecycle); err != nil {
		return err
	}

	r.runLog().Info("restarting locally because the cluster is unreachable", "restart", count, "exit", end.Message)

	// Forget the state that belonged to the old container.
	p.leaderMissedAt = 0
	p.guard.entry = nil
	p.health = healthProgress{}
	r.createFailures = 0
	r.agent.cfg.Crash(crashAfterRestartSaved)
	return nil
}

// reportRestarted reports that a run is running again after a local restart.
func (r *runner) reportRestarted(in input) {
	restarts := words.Count(r.progress.lifecycle.Restarts.Total, "time")
	message := model.MessageRunning + "; restarted " + restarts + " while the node was offline"
	r.queueReport(in.assignment, model.PhaseRunning, reasonRunning, message)
}
