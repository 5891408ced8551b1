package model

import "time"

// PreemptReason is why a queued run is allowed to stop active runs, which are called its victims. The scheduler tries
// the reasons in the order in which they're declared.
type PreemptReason uint8

const (
	// PreemptForGuarantee applies when the run fits within the number of GPUs guaranteed to its workspace.
	PreemptForGuarantee PreemptReason = iota + 1
	// PreemptForPriority applies when the victims are preemptible and have a lower priority.
	PreemptForPriority
	// PreemptOvertakers applies when the victims started ahead of the run, and the run has either waited too long (see
	// OverdueAfter) or has a high priority.
	PreemptOvertakers
	// PreemptOwnArray applies when a limit holds back an interactive run, and the victims are tasks of the same user's
	// job arrays.
	PreemptOwnArray
)

// PreemptRule describes how preemption works for one PreemptReason. The scheduler and the state machine share these
// rules.
type PreemptRule struct {
	// covers reports whether the rule allows the queued run, waiting, to stop victim.
	covers func(victim, waiting *Run) bool
	// Includes is an earlier reason whose victims can be stopped as well, or 0 if there is none. It may take both
	// kinds of victims to free enough resources.
	Includes PreemptReason
	// WarningTime is how much notice a victim's owner gets. If it's 0, the victim is stopped right away.
	WarningTime time.Duration
	StopReason  string
	// StopMessage is shown to the victim's owner, with {run} replaced by the name of the queued run.
	StopMessage string
	// Victims describes the victims to the owner of the queued run.
	Victims string
	// FollowsQueue means that the queued run still has to wait for the runs ahead of it, instead of jumping to the
	// front of the queue. It also makes the scheduler choose the victims with the lowest priority first.
	FollowsQueue bool
	// StopsNotebooks means that interactive victims stay stopped instead of being requeued, with the exceptions listed
	// in Requeues.
	StopsNotebooks bool
}

// preemptRules is indexed by PreemptReason. Entry 0 is the empty rule.
var preemptRules = [...]PreemptRule{
	PreemptForGuarantee: {
		covers: func(victim, waiting *Run) bool {
			return victim.yieldsToGuaranteeOf(waiting.Workspace)
		},
		WarningTime:    PreemptWarningTime,
		StopReason:     ReasonGPUsReclaimed,
		StopsNotebooks: true,
		StopMessage:    "borrowed GPUs reclaimed for another workspace's guarantee",
		Victims:        "runs on borrowed GPUs",
	},
	PreemptForPriority: {
		covers: func(victim, waiting *Run) bool {
			return victim.IsPreemptibleBy(waiting.Workspace, waiting.Priority)
		},
		StopReason:   ReasonPreempted,
		FollowsQueue: true,
		StopMessage:  "preempted by a higher-priority run",
		Victims:      "lower-priority runs",
	},
	PreemptOvertakers: {
		covers:      (*Run).HasOvertaken,
		Includes:    PreemptForPriority,
		WarningTime: PreemptWarningTime,
		StopReason:  ReasonGPUsReclaimed,
		StopMessage: "preempted by a run that was ahead of it in the queue",
		Victims:     "runs that overtook it",
	},
	PreemptOwnArray: {
		covers:      (*Run).IsOwnArrayTaskOf,
		Includes:    PreemptOvertakers,
		WarningTime: PreemptWarningTime,
		StopReason:  ReasonGPUsReclaimed,
		StopMessage: "preempted by {run} (same user)",
		Victims:     "the same user's newest array tasks",
	},
}

// IsValid reports whether p is one of the declared reasons.
func (p PreemptReason) IsValid() bool { return p > 0 && int(p) < len(preemptRules) }

// Rule returns the rule for p, or an empty rule if p is invalid.
func (p PreemptReason) Rule() *PreemptRule {
	if !p.IsValid() {
		return &preemptRules[0]
	}
	return &preemptRules[p]
}

// Against returns the reason that allows the queued run, waiting, to stop victim. That's either p or a reason that p
// includes. It returns 0 if none of them applies.
func (p PreemptReason) Against(victim, waiting *Run) PreemptReason {
	for reason := p; reason.IsValid(); reason = reason.Rule().Includes {
		if reason.Rule().covers(victim, waiting) {
			return reason
		}
	}
	return 0
}

// Requeues reports whether a victim's instance goes back in the queue, as opposed to staying stopped.
func (r *PreemptRule) Requeues(inst *Instance) bool {
	if !r.StopsNotebooks || inst.Kind == KindJob {
		return true
	}

	// An interactive instance is still requeued if it opted in to preemption, or is meant to keep running.
	meantToKeepRunning := !inst.Spec.Stoppable || inst.RestartPolicy.Mode == RestartAlways
	return inst.Preemptible || meantToKeepRunning
}

// ActivePreemptReason returns why a pending run is preempting other runs, or 0 if it isn't.
func (r *Run) ActivePreemptReason() PreemptReason {
	if !r.IsPreempting() {
		return 0
	}
	return r.PreemptReason
}
