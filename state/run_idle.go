package state

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// The owner of a job is told after idleNoticeAfter of idle GPU time, and after each further idleNoticeEvery.
const (
	idleNoticeAfter = 2 * time.Hour
	idleNoticeEvery = 24 * time.Hour
)

// announceIdleJob tells the owner about a job that may be hung, long before an idle timeout would stop it.
func (t runRules) announceIdleJob(id string, idleMS int64) {
	if idleMS < idleNoticeAfter.Milliseconds() {
		return
	}
	run := runs.Get(t, "id", id)
	if run.Kind != model.KindJob || run.Spec.IsService() || run.Desired == model.RunDesiredStopped {
		return
	}

	// With a timeout this short, the warning before the stop comes first.
	timeout := time.Duration(run.Spec.IdleTimeout) * time.Second
	if timeout > 0 && timeout <= idleNoticeAfter {
		return
	}
	due := run.AnnouncedIdleMS == 0 || idleMS >= run.AnnouncedIdleMS+idleNoticeEvery.Milliseconds()
	if !due {
		return
	}

	n := *run
	n.AnnouncedIdleMS = idleMS
	t.put(&n)

	outlook := "no idle timeout is set"
	if timeout > 0 {
		outlook = "the job will be stopped after " + words.Seconds(run.Spec.IdleTimeout) + " without any activity"
	}
	t.addEventOf("run.idle", &n, "", fmt.Sprintf("GPUs have been idle for %s in total, and %s. If the job is hung: berth stop %s",
		words.RoughDuration(time.Duration(idleMS)*time.Millisecond), outlook, instances.Get(t, "id", run.Instance).TaskName()))
}

// applyIdle warns the owner of a run that has become idle, or removes the warning when the run is in use again. At the
// time that the warning announces, Tick (the command for all timed work) stops the run.
func (t runRules) applyIdle(node string, r *model.RunIdle) {
	run := runs.Get(t, "id", r.Run)
	if run == nil || run.Node != node || run.Epoch != r.Epoch || run.Phase != model.PhaseRunning || !run.Spec.WatchesIdleness() {
		return
	}
	if run.IsIdle() == r.IsIdle || run.Desired == model.RunDesiredStopped {
		return
	}
	if run.Spec.IsService() {
		t.applyServiceIdle(run, r.IsIdle)
		return
	}

	// The stop of one rank ends a whole gang, so a gang is idle only while all its ranks are.
	gang := WithGangs(t, []*model.Run{run})
	isIdle := func(rank *model.Run) bool {
		return rank.ID == run.ID && r.IsIdle || rank.ID != run.ID && rank.IsIdle()
	}

	inUse := slices.ContainsFunc(gang, func(rank *model.Run) bool { return !isIdle(rank) }) || t.view().hasBusyChildren(run)
	for _, rank := range gang {
		n := *rank
		n.IsIdleInBusyGang = inUse && isIdle(rank)
		switch warned := n.Warnings.Of(model.ReasonIdle) != nil; {
		case inUse && warned:
			t.withdrawWarning(&n, model.ReasonIdle, "idle stop canceled: activity resumed")
		case !inUse && !warned:
			n.IdleWarnedAt = t.at
			t.warnIdle(&n)
		case n.IsIdleInBusyGang != rank.IsIdleInBusyGang:
			t.put(&n)
		}
	}
}

// askGangForIdleReports makes the nodes report the idle ranks of a gang again after the end of a rank, which may have
// been the last one in use.
func (t runRules) askGangForIdleReports(ended *model.Run) {
	if ended.Group == "" {
		return
	}
	for _, rank := range t.view().Gang(ended.Group) {
		if rank.IsIdleInBusyGang && rank.Phase.IsActive() {
			n := *rank
			n.IsIdleInBusyGang = false
			t.put(&n)
		}
	}
}

// warnIdle announces the stop of an idle run: after the warning time, but not before KeptUntil.
func (t runRules) warnIdle(run *model.Run) {
	end := t.at.Add(run.Spec.IdleWarningTime())
	if run.KeptUntil.After(end) {
		end = run.KeptUntil
	}

	n := *run
	n.IdleWarningTerm = t.term
	n.Warnings = n.Warnings.With(model.Warning{Reason: model.ReasonIdle}) // KeepCommand counts from the warning
	text := message.New("GPUs are idle")
	if keep := t.view().KeepCommand(&n, end); keep != "" {
		text = text.Advise("To keep it running: `%s`", keep)
	}
	t.warn(&n, model.Warning{Reason: model.ReasonIdle, EndsAt: end, Text: text})
}

// keepDeadline returns the latest time until which the limit of the workspace lets a run be kept; zero: there is no limit.
// The limit counts from the first warning, so all keeps together at most double the idle time that the limit allows.
func (v View) keepDeadline(run *model.Run, now time.Time) time.Time {
	limit := v.Workspace(run.Workspace).Limits.IdleTimeout
	if limit == nil {
		return time.Time{}
	}
	if run.Warnings.Of(model.ReasonIdle) != nil {
		now = run.IdleWarnedAt
	}
	return now.Add(time.Duration(*limit) * time.Second)
}

// KeepCommand returns a command that keeps an idle run, and that works until the announced stop; empty: the run can't be
// kept any longer.
func (v View) KeepCommand(run *model.Run, stop time.Time) string {
	span := model.DefaultIdleKeep
	if deadline := v.keepDeadline(run, stop); !deadline.IsZero() {
		span = min(span, deadline.Sub(stop).Truncate(time.Minute))
	}
	if span <= 0 {
		return ""
	}
	return fmt.Sprintf("berth keep %s --for %s", v.Instance(run.Instance).TaskName(), words.Seconds(int64(span/time.Second)))
}

// idleStopAt returns when a Tick stops an idle run; zero: never.
func idleStopAt(r *model.Run) time.Time {
	switch w := r.Warnings.Of(model.ReasonIdle); {
	case r.Phase != model.PhaseRunning || r.Desired == model.RunDesiredStopped:
	case w != nil:
		return w.EndsAt
	case r.IsIdleService() && r.Spec.IdleTimeout > 0:
		return latestOf(r.UnusedSince.Add(time.Duration(r.Spec.IdleTimeout)*time.Second), r.KeptUntil)
	}
	return time.Time{}
}

// stopIdle stops the instance of an idle run. If the node is unreachable, the run may be in use, so the
// warning is removed. The node reports an idle run again when the node is reachable.
func (t runRules) stopIdle(run *model.Run) {
	if run.Spec.IsService() {
		t.putToSleep(run)
		return
	}

	inst := instances.Get(t, "id", run.Instance)
	if !nodes.Get(t, "id", run.Node).Reachable || inst == nil {
		t.withdrawWarning(run, model.ReasonIdle, "idle stop canceled: can't check GPU usage while the node is unreachable")
		return
	}
	if t.view().hasBusyChildren(run) {
		t.withdrawWarning(run, model.ReasonIdle, childrenAreActive)
		return
	}

	// A new Raft term means that the cluster had no leader for some time after the warning. In that time the node
	// couldn't report a new use, and the owner couldn't call KeepInstance. So the warning begins again.
	if run.IdleWarningTerm != t.term {
		t.warnIdle(run)
		return
	}

	t.instances.stop(inst, model.ReasonIdle, fmt.Sprintf("GPUs were idle for %s. To start it again: berth start %s",
		words.Seconds(run.Spec.IdleTimeout), inst.Name))
}
