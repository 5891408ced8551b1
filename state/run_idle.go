package state

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// A node reports a run as idle once its GPUs have been unused for its idle timeout. The cluster then warns the owner,
// who can use the GPUs again or run `berth keep`. If the warning runs out, the instance is stopped. An idle service
// gets no warning: it is put to sleep instead.

// A job's owner is notified once its GPUs have been idle for idleNoticeAfter, and again every idleNoticeEvery.
const (
	idleNoticeAfter = 2 * time.Hour
	idleNoticeEvery = 24 * time.Hour
)

// announceIdleJob tells the owner about a job that may be hung, long before an idle timeout would stop it. id is the
// ID of the job's run, and idleMS is the run's total idle time so far.
func (t runRules) announceIdleJob(id string, idleMS int64) {
	if idleMS < idleNoticeAfter.Milliseconds() {
		return
	}
	run := runs.Get(t, "id", id)
	if run.Kind != model.KindJob || run.Spec.IsService() || run.Desired == model.RunDesiredStopped {
		return
	}

	// If the idle timeout is this short, the owner gets its warning first, so no separate notice is needed.
	timeout := time.Duration(run.Spec.IdleTimeout) * time.Second
	if timeout > 0 && timeout <= idleNoticeAfter {
		return
	}
	neverAnnounced := run.AnnouncedIdleMS == 0
	due := neverAnnounced || idleMS >= run.AnnouncedIdleMS+idleNoticeEvery.Milliseconds()
	if !due {
		return
	}

	updated := *run
	updated.AnnouncedIdleMS = idleMS
	t.put(&updated)

	outlook := "no idle timeout is set"
	if timeout > 0 {
		outlook = "the job will be stopped after " + words.Seconds(run.Spec.IdleTimeout) + " without any activity"
	}
	idleTime := words.RoughDuration(time.Duration(idleMS) * time.Millisecond)
	name := instances.Get(t, "id", run.Instance).TaskName()
	text := fmt.Sprintf("GPUs have been idle for %s in total, and %s. If the job is hung: berth stop %s",
		idleTime, outlook, name)
	t.addEventOf("run.idle", &updated, "", text)
}

// applyIdle handles a node's report that a run has become idle or is in use again. It warns the owner of an idle run,
// or withdraws the warning. If the warning runs out, the Tick command stops the run.
func (t runRules) applyIdle(node string, report *model.RunIdle) {
	run := runs.Get(t, "id", report.Run)
	if run == nil || run.Node != node || run.Epoch != report.Epoch { // the report is about another placement
		return
	}
	if run.Phase != model.PhaseRunning || !run.Spec.WatchesIdleness() {
		return
	}
	if run.IsIdle() == report.IsIdle || run.Desired == model.RunDesiredStopped {
		return
	}
	if run.Spec.IsService() {
		t.applyServiceIdle(run, report.IsIdle)
		return
	}

	t.updateIdleWarnings(run, report.IsIdle)
}

// updateIdleWarnings adds or withdraws the idle warnings of a run and the rest of its gang, after the run's node has
// reported that isIdle has changed.
//
// A gang is a job whose runs, called ranks, stop together. A run that isn't in a gang is treated as a gang of one.
// Afterward, each rank is in one of three states:
//   - busy;
//   - idle while the gang is in use, which sets IsIdleInBusyGang instead of a warning;
//   - idle and warned, along with all the other ranks.
func (t runRules) updateIdleWarnings(run *model.Run, isIdle bool) {
	gang := WithGangs(t, []*model.Run{run})
	isBusy := func(rank *model.Run) bool {
		if rank.ID == run.ID {
			return !isIdle // the stored run doesn't reflect the report yet
		}
		return !rank.IsIdle()
	}

	// The gang is in use if any rank is, or if the run has submitted jobs (its children) that are busy.
	gangInUse := slices.ContainsFunc(gang, isBusy) || t.view().hasBusyChildren(run)

	for _, rank := range gang {
		updated := *rank
		updated.IsIdleInBusyGang = gangInUse && !isBusy(rank)
		warned := updated.Warnings.Of(model.ReasonIdle) != nil

		// Each case stores updated.
		switch {
		case gangInUse && warned:
			t.withdrawWarning(&updated, model.ReasonIdle, "idle stop canceled: activity resumed")
		case !gangInUse && !warned:
			updated.IdleWarnedAt = t.at
			t.warnIdle(&updated)
		case updated.IsIdleInBusyGang != rank.IsIdleInBusyGang:
			t.put(&updated)
		}
	}
}

// askGangForIdleReports is called when a rank finishes. That rank may have been the gang's last busy one. Clearing
// IsIdleInBusyGang on the other ranks makes their nodes report them as idle again, so that applyIdle reconsiders.
func (t runRules) askGangForIdleReports(ended *model.Run) {
	if ended.Group == "" {
		return
	}
	for _, rank := range t.view().Gang(ended.Group) {
		if rank.IsIdleInBusyGang && rank.Phase.IsActive() {
			updated := *rank
			updated.IsIdleInBusyGang = false
			t.put(&updated)
		}
	}
}

// warnIdle warns that an idle run will be stopped after its warning time, or at Run.KeptUntil (set by `berth keep`) if
// that is later.
func (t runRules) warnIdle(run *model.Run) {
	end := t.at.Add(run.Spec.IdleWarningTime())
	if run.KeptUntil.After(end) {
		end = run.KeptUntil
	}

	updated := *run
	updated.IdleWarningTerm = t.term // the current Raft term, which stopIdle checks

	// The warning's text needs KeepCommand, whose result depends on whether the run has an idle warning (see
	// keepDeadline). So add an empty warning first, which t.warn replaces below.
	updated.Warnings = updated.Warnings.With(model.Warning{Reason: model.ReasonIdle})
	text := message.New("GPUs are idle")
	if keep := t.view().KeepCommand(&updated, end); keep != "" {
		text = text.Advise("To keep it running: `%s`", keep)
	}
	t.warn(&updated, model.Warning{Reason: model.ReasonIdle, EndsAt: end, Text: text})
}

// keepDeadline returns the latest time to which `berth keep` can extend an idle run, or the zero time if the workspace
// has no idle timeout limit. The limit counts from the first warning, so keeping a run repeatedly can at most double
// the idle time that the workspace allows.
func (v View) keepDeadline(run *model.Run, now time.Time) time.Time {
	limit := v.Workspace(run.Workspace).Limits.IdleTimeout
	if limit == nil {
		return time.Time{}
	}

	from := now
	if run.Warnings.Of(model.ReasonIdle) != nil {
		from = run.IdleWarnedAt
	}
	return from.Add(time.Duration(*limit) * time.Second)
}

// KeepCommand returns a `berth keep` command for an idle run that is due to be stopped at the time stop. The duration
// in the command is short enough to be accepted at any time until then. KeepCommand returns the empty string if the run
// can't be kept any longer.
func (v View) KeepCommand(run *model.Run, stop time.Time) string {
	span := model.DefaultIdleKeep
	if deadline := v.keepDeadline(run, stop); !deadline.IsZero() {
		span = min(span, deadline.Sub(stop).Truncate(time.Minute))
	}
	if span <= 0 {
		return ""
	}

	name := v.Instance(run.Instance).TaskName()
	return fmt.Sprintf("berth keep %s --for %s", name, words.Seconds(int64(span/time.Second)))
}

// idleStopAt returns when Tick will stop an idle run, or the zero time if it won't.
func idleStopAt(r *model.Run) time.Time {
	if r.Phase != model.PhaseRunning || r.Desired == model.RunDesiredStopped {
		return time.Time{}
	}
	if w := r.Warnings.Of(model.ReasonIdle); w != nil {
		return w.EndsAt
	}
	if r.IsIdleService() && r.Spec.IdleTimeout > 0 {
		timeout := time.Duration(r.Spec.IdleTimeout) * time.Second
		return latestOf(r.UnusedSince.Add(timeout), r.KeptUntil)
	}
	return time.Time{}
}

// stopIdle stops the instance of an idle run, unless the run might be in use after all.
func (t runRules) stopIdle(run *model.Run) {
	if run.Spec.IsService() {
		t.putToSleep(run)
		return
	}

	// If the node is unreachable, the run could be in use without our knowing, so withdraw the warning. The node
	// will report the run again when it comes back, if it is still idle.
	inst := instances.Get(t, "id", run.Instance)
	if !nodes.Get(t, "id", run.Node).Reachable || inst == nil {
		t.withdrawWarning(run, model.ReasonIdle,
			"idle stop canceled: can't check GPU usage while the node is unreachable")
		return
	}
	if t.view().hasBusyChildren(run) {
		t.withdrawWarning(run, model.ReasonIdle, childrenAreActive)
		return
	}

	// A new Raft term means that the cluster was without a leader for a while after the warning. During that time the
	// node couldn't report new activity and the owner couldn't keep the run, so start the warning over.
	if run.IdleWarningTerm != t.term {
		t.warnIdle(run)
		return
	}

	t.instances.stop(inst, model.ReasonIdle, fmt.Sprintf("GPUs were idle for %s. To start it again: berth start %s",
		words.Seconds(run.Spec.IdleTimeout), inst.Name))
}
