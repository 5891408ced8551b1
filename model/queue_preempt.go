package model

import "time"

// PreemptReason is why a waiting run may stop active runs, its victims. The scheduler tries the grounds in this order.
type PreemptReason uint8

const (
	PreemptForGuarantee PreemptReason = iota + 1 // the run is within its workspace's GPU guarantee
	PreemptForPriority                           // the victims are preemptible and have a lower priority
	PreemptOvertakers                            // the run is overdue or has a high priority, and the victims overtook it
	PreemptOwnArray                              // a limit holds back an interactive run, and the victims are its user's array tasks
)

// PreemptRule holds everything that differs between grounds. Both the scheduler and the state read it.
type PreemptRule struct {
	covers func(victim, waiting *Run) bool
	// Includes is an earlier ground whose victims may be stopped too, because neither kind may be enough on its own.
	Includes    PreemptReason
	WarningTime time.Duration // 0: the entry that tells the owner also stops the run
	StopReason  string
	StopMessage string // for the victim's owner; {run} is the waiting run's name
	Victims     string // for the waiting run's owner
	// FollowsQueue gives the waiting run no advantage over the runs ahead of it, and stops the lowest priority first.
	FollowsQueue bool
	// StopsNotebooks leaves interactive victims stopped by default. All other victims are requeued.
	StopsNotebooks bool
}

var preemptRules = [...]PreemptRule{
	PreemptForGuarantee: {
		covers:      func(victim, waiting *Run) bool { return victim.yieldsToGuaranteeOf(waiting.Workspace) },
		WarningTime: PreemptWarningTime, StopReason: ReasonGPUsReclaimed, StopsNotebooks: true,
		StopMessage: "borrowed GPUs reclaimed for another workspace's guarantee", Victims: "runs on borrowed GPUs",
	},
	PreemptForPriority: {
		covers:     func(victim, waiting *Run) bool { return victim.IsPreemptibleBy(waiting.Workspace, waiting.Priority) },
		StopReason: ReasonPreempted, FollowsQueue: true,
		StopMessage: "preempted by a higher-priority run", Victims: "lower-priority runs",
	},
	PreemptOvertakers: {
		covers: (*Run).HasOvertaken, Includes: PreemptForPriority,
		WarningTime: PreemptWarningTime, StopReason: ReasonGPUsReclaimed,
		StopMessage: "preempted by a run that was ahead of it in the queue", Victims: "runs that overtook it",
	},
	PreemptOwnArray: {
		covers: (*Run).IsOwnSweepOf, Includes: PreemptOvertakers,
		WarningTime: PreemptWarningTime, StopReason: ReasonGPUsReclaimed,
		StopMessage: "preempted by {run} (same user)", Victims: "the same user's newest array tasks",
	},
}

// IsValid reports whether g is one of the grounds.
func (p PreemptReason) IsValid() bool { return p > 0 && int(p) < len(preemptRules) }

// Rule returns the ground's rule, which is empty for an invalid ground.
func (p PreemptReason) Rule() *PreemptRule {
	if !p.IsValid() {
		p = 0
	}
	return &preemptRules[p]
}

// Against returns the ground, g or one that it includes, on which waiting may stop victim, or 0 if there is none.
func (p PreemptReason) Against(victim, waiting *Run) PreemptReason {
	for ; p.IsValid(); p = p.Rule().Includes {
		if p.Rule().covers(victim, waiting) {
			return p
		}
	}
	return 0
}

// Requeues reports whether a victim's instance goes back to the queue.
func (r *PreemptRule) Requeues(inst *Instance) bool {
	return !r.StopsNotebooks || inst.Kind == KindJob || inst.Preemptible || !inst.Spec.Stoppable || inst.RestartPolicy.Mode == RestartAlways
}

// ActivePreemptReason returns the ground on which other runs are making room for a pending run, or 0 if none are.
func (r *Run) ActivePreemptReason() PreemptReason {
	if !r.IsPreempting() {
		return 0
	}
	return r.PreemptReason
}
