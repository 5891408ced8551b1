package announce

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
)

// This file holds the rules that turn events about runs into notifications for their owners. A gang (a job whose ranks
// start and stop together) is announced once, not once per rank. An array (a job with many independent tasks) is
// announced when it ends, and before then only if its owner must act.

// minWait is how long a run must have been queued for its owner to be notified when it starts. Even with a free node,
// every run waits a few milliseconds.
const minWait = 3 * time.Second

// runStarted tells the owner that a run has started after waiting in the queue.
func runStarted(in entry, e *model.Event, _ *model.Instance) *model.Notification {
	run := in.Run(e.Run)
	if run.Rank > 0 {
		return nil // a gang is announced once, for rank 0
	}

	waited := run.Times.Assigned.Sub(run.Times.Created)
	serviceResumed := run.Spec.IsService() && run.Attempt > 1
	if waited < minWait || run.Restarts > 0 || serviceResumed {
		return nil
	}

	return &model.Notification{
		Kinds: []model.NotificationKind{model.NotifyStarted},
		Title: "started",
		Text:  fmt.Sprintf("Waited %s in the queue.", words.Duration(waited)),
	}
}

// causeKinds returns the notification kinds that match the reason why a run is stopping or will stop soon.
func causeKinds(reason string) []model.NotificationKind {
	switch {
	case reason == model.ReasonIdle:
		return []model.NotificationKind{model.NotifyIdle}
	case isBudgetReason(reason):
		return []model.NotificationKind{model.NotifyBudget}
	}
	return nil
}

// endKinds returns the notification kinds for work that has ended. failed is true if the work won't finish and its
// owner didn't stop it, regardless of the reason.
func endKinds(reason string, failed bool) []model.NotificationKind {
	kinds := append(causeKinds(reason), model.NotifyEnded)
	if failed {
		return slices.Insert(kinds, 0, model.NotifyFailed)
	}
	return kinds
}

func isBudgetReason(reason string) bool { return model.Code(reason).IsAboutBudget() }

// runWaitsForBudget tells the owner that a run is waiting for budget. The title is the same for all runs, so a user
// with many waiting runs gets one notification. A job's own budget is ignored: when that runs out, the job ends, which
// causes a notification of its own.
func runWaitsForBudget(in entry, e *model.Event) *model.Notification {
	inst := in.Instance(e.Instance)
	if inst == nil || inst.Owner == "" {
		return nil
	}
	if !isBudgetReason(e.Reason) || model.Code(e.Reason) == model.CodeJobBudget {
		return nil
	}

	return &model.Notification{
		Kinds: []model.NotificationKind{model.NotifyBudget},
		User:  inst.Owner,
		Title: "your runs are waiting for budget",
		Text:  subjectOf(inst) + ": " + e.Message,
	}
}

// describeTask is the instanceRule for array tasks. It announces only what the owner must act on before the array ends.
func describeTask(in entry, e *model.Event, task *model.Instance) *model.Notification {
	stopping := e.Type == "run.stop_requested" && runStopping(in, e, task) != nil

	switch {
	case e.Type == "run.idle":
		return &model.Notification{
			Kinds: []model.NotificationKind{model.NotifyIdle},
			Title: "has tasks with idle GPUs",
			Text:  "task " + task.Name + ": " + e.Message,
		}
	case e.Type == "run.started_over":
		return &model.Notification{
			Kinds: []model.NotificationKind{model.NotifyProblem},
			Title: "has tasks that started training over",
			Text:  "task " + task.Name + ": " + e.Message,
		}
	case e.Type == "run.ends_soon" && isBudgetReason(e.Reason):
		return &model.Notification{
			Kinds: []model.NotificationKind{model.NotifyBudget, model.NotifyEndsSoon},
			Title: "is running out of budget",
			Text:  "task " + task.Name + ": " + e.Message,
		}
	case e.Type == "run.ends_soon" || stopping:
		return &model.Notification{
			Kinds: append(causeKinds(e.Reason), model.NotifyEndsSoon),
			Title: "has tasks that will stop soon (" + words.Reason(e.Reason) + ")",
			Text:  "task " + task.Name + ": " + e.Message,
		}
	}
	return nil
}

func runUnderPressure(in entry, e *model.Event, inst *model.Instance) *model.Notification {
	title := "is under resource pressure"
	switch e.Reason {
	case model.ReasonUnresponsive:
		title = "isn't responding"
	case model.ReasonCUDATooNew:
		title = "can't use its GPU"
	}
	return withMessage(title, model.NotifyProblem)(in, e, inst)
}

func runIdle(in entry, e *model.Event, _ *model.Instance) *model.Notification {
	if in.Run(e.Run).Rank > 0 { // a gang is announced once
		return nil
	}
	return &model.Notification{
		Kinds: []model.NotificationKind{model.NotifyIdle},
		Title: "has idle GPUs",
		Text:  e.Message,
	}
}

// runEndsSoon warns the owner that a run will be stopped. A gang gets a single warning.
func runEndsSoon(in entry, e *model.Event, inst *model.Instance) *model.Notification {
	if e.Reason == model.ReasonIdle && e.Principal == inst.Owner {
		return nil // the owner has just changed the stop time
	}

	if in.wasGangWarnedEarlier(e, inst) {
		return nil
	}

	return &model.Notification{
		Kinds: append(causeKinds(e.Reason), model.NotifyEndsSoon),
		Title: "will stop soon",
		Text:  e.Message,
	}
}

// wasGangWarnedEarlier reports whether an earlier log entry has already given the warning in e, a "run.ends_soon"
// event, for any rank of inst's gang.
func (in entry) wasGangWarnedEarlier(e *model.Event, inst *model.Instance) bool {
	// Most warnings are recorded in Run.Warnings. A mere forecast that the budget will run out isn't, so for that kind
	// of event, Run.IsBudgetEndAnnounced is the record.
	budgetForecast := isBudgetReason(e.Reason) && in.Run(e.Run).Warnings.Of(e.Reason) == nil

	for _, rank := range in.gangRuns(inst, in.Run(e.Run)) {
		hasWarning := slices.ContainsFunc(rank.Warnings, func(w model.Warning) bool { return w.Reason == e.Reason })
		warned := hasWarning || (budgetForecast && rank.IsBudgetEndAnnounced)

		// The state already includes this entry, so a rank's warning is an earlier one only if it has no event here.
		if warned && !in.hasEvent(e.Type, rank.ID) {
			return true
		}
	}
	return false
}

// runStopping tells the owner that a run is being stopped, unless a warning has already said that it would stop by
// this time.
func runStopping(in entry, e *model.Event, inst *model.Instance) *model.Notification {
	run := in.Run(e.Run)
	warning := run.Warnings.Of(e.Reason)
	killAt := e.At.Add(time.Duration(run.Spec.StopGrace) * time.Second)
	alreadyWarned := warning != nil && !warning.EndsAt.After(killAt)
	// These stops are the result of something that has its own notification.
	followsOtherEnd := e.Reason == model.ReasonGangRankEnded ||
		e.Reason == model.ReasonLauncherEnded ||
		e.Reason == "deleted"
	if followsOtherEnd || isStopIntended(inst, run) || alreadyWarned {
		return nil
	}

	return &model.Notification{
		Kinds: append(causeKinds(e.Reason), model.NotifyEndsSoon),
		Title: "is stopping",
		Text:  "will stop by " + words.ExactTime(killAt) + ": " + e.Message,
	}
}

// gangRuns returns the runs that were started together with run, including run itself.
func (in entry) gangRuns(inst *model.Instance, run *model.Run) (runs []*model.Run) {
	for _, rank := range in.GangRanks(inst) {
		// The rank may have restarted since, so walk back from its latest run to the same attempt.
		r := in.Run(rank.Run)
		for r != nil && r.Attempt > run.Attempt {
			r = in.Run(r.Replaces)
		}
		if r != nil {
			runs = append(runs, r)
		}
	}
	return runs
}

// runEnded announces that a run or a whole gang has ended. In a series of quick restarts, only the first and last exits
// are announced.
func runEnded(in entry, e *model.Event, inst *model.Instance) *model.Notification {
	ranks := in.gangRuns(inst, in.Run(e.Run))
	run := inst.FindEndCause(ranks) // the rank whose outcome stands for the whole gang
	if run == nil {
		return nil // some ranks are still active
	}

	latest := in.Run(inst.Run)
	startsAgain := latest != nil && latest.ID != e.Run // the instance already has a newer run

	// Stay quiet in the middle of a restart loop: the run was a restart, was short, and another restart follows it.
	wasRestart := run.Restarts > 0
	restartFollows := (startsAgain && latest.Restarts > run.Restarts) || run.IsAsleepAfterCrash()
	if wasRestart && restartFollows && wasShort(run) {
		return nil
	}

	// Also stay quiet about stops that the owner expects.
	rankStoppedOnRequest := slices.ContainsFunc(ranks, func(r *model.Run) bool {
		return isStopIntended(in.Instance(r.Instance), r)
	})
	if rankStoppedOnRequest || isStopIntended(inst, run) {
		return nil
	}

	// It's no failure if the run was stopped only to start again, either now or, for a sleeping service, on demand.
	sleeps := inst.IsSleeping() && !run.IsAsleepAfterCrash()
	requeued := (run.Phase == model.PhaseStopped && startsAgain) || sleeps
	failed := run.Phase != model.PhaseSucceeded && !requeued
	reason := cmp.Or(run.StopReason, run.Reason)
	n := &model.Notification{Kinds: endKinds(reason, failed)}

	switch run.Phase {
	case model.PhaseSucceeded:
		n.Title = "succeeded"
		n.Text = "exit code 0"
	case model.PhaseStopped:
		n.Title = "was stopped"
		n.Text = cmp.Or(run.StopMessage, run.Message)
	case model.PhaseLost:
		n.Title = "was lost"
		n.Text = run.Message
	default:
		n.Title = "failed"
		n.Text = describeFailure(run)
	}

	n.Text += "."
	if !run.Times.Running.IsZero() {
		n.Text += fmt.Sprintf(" Ran for %s.", words.Duration(run.Times.Ended.Sub(run.Times.Running)))
	}

	switch {
	case startsAgain:
		n.Text += " It will restart."
	case inst.IsSleeping():
		n.Text += " The next request starts it again."
	case inst.Spec.IsService() && inst.Desired != model.DesiredDeleted:
		n.Text += " It refuses requests until you start it again: berth start " + inst.Name + "."
	}

	name := in.Instance(run.Instance).Name
	if run.ExitCode != nil {
		n.Text += " Logs: berth logs " + name
	} else {
		n.Text += " Details: berth get " + name
	}
	return n
}

// wasShort reports whether run ended too quickly to reset the restart count.
func wasShort(run *model.Run) bool {
	return run.Times.Running.IsZero() || run.Times.Ended.Sub(run.Times.Running) < model.RestartCountResetAfter
}

// isStopIntended reports whether the owner expects run to stop, so that there's nothing to announce. That is true if
// the owner asked for the stop, or if an idle service is going to sleep. It is also true for a deleted instance, which
// has its own event.
func isStopIntended(inst *model.Instance, run *model.Run) bool {
	if run.Spec.IsService() && run.StopReason == model.ReasonIdle {
		return true
	}
	if inst.Desired == model.DesiredStopped {
		// Check who stopped the instance as well as the run, because the run may already have been stopping for a
		// restart when the owner stopped the instance.
		return inst.StoppedBy == inst.Owner || isStoppedByOwner(inst, run.StopReason, run.StoppedBy)
	}
	return inst.Desired == model.DesiredDeleted || run.StoppedBy == inst.Owner
}

func isStoppedByOwner(inst *model.Instance, reason, by string) bool {
	return reason == model.ReasonStopRequested && by == inst.Owner
}

// describeFailure says why run failed. It avoids the run's message, which can quote the command, image or output.
func describeFailure(run *model.Run) string {
	switch {
	case run.OOM:
		return "out of memory (limit " + words.Size(run.Resources.MemoryMiB) + ")"
	case run.Reason == model.ReasonExited && run.ExitCode != nil:
		return fmt.Sprintf("exit code %d", *run.ExitCode)
	}
	return words.Reason(run.Reason)
}

// arrayEnded tells the owner how an array ended, unless they canceled it themselves.
func arrayEnded(_ entry, e *model.Event, inst *model.Instance) *model.Notification {
	array := inst.JobArray
	canceled := e.Reason == "cancelled"
	if canceled && isStoppedByOwner(inst, array.StopReason, array.StoppedBy) {
		return nil
	}

	// A canceled array counts as failed if it was stopped or interrupted. The owner's own stops were handled above.
	cutShort := canceled && (array.StopReason != "" || array.Interruption != "")
	failed := e.Reason == "failed" || cutShort
	n := &model.Notification{Kinds: endKinds(inst.Reason, failed), Title: e.Reason, Text: inst.Message}
	if canceled {
		n.Title = "was canceled"
	}
	return n
}
