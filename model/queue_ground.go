package model

import "time"

// Ground is why a waiting run may stop active runs, its victims. The scheduler tries the grounds in this order.
type Ground uint8

const (
	GroundGuarantee  Ground = iota + 1 // the run is within its workspace's GPU guarantee
	GroundPreemption                   // the victims are preemptible and have a lower priority
	GroundTurn                         // the run is overdue or has a high priority, and the victims overtook it
	GroundOwnArray                     // a limit holds back an interactive run, and the victims are its user's array tasks
)

// GroundRule holds everything that differs between grounds. Both the scheduler and the state read it.
type GroundRule struct {
	covers func(victim, waiting *Run) bool
	// Includes is an earlier ground whose victims may be stopped too, because neither kind may be enough on its own.
	Includes    Ground
	WarningTime time.Duration // 0: the entry that tells the owner also stops the run
	StopReason  string
	StopMessage string // for the victim's owner; {run} is the waiting run's name
	Victims     string // for the waiting run's owner
	// FollowsQueue gives the waiting run no advantage over the runs ahead of it, and stops the lowest priority first.
	FollowsQueue bool
	// StopsNotebooks leaves interactive victims stopped by default. All other victims are requeued.
	StopsNotebooks bool
}

var groundRules = [...]GroundRule{
	GroundGuarantee: {
		covers:      func(victim, waiting *Run) bool { return victim.yieldsToGuaranteeOf(waiting.Workspace) },
		WarningTime: ReclaimWarningTime, StopReason: ReasonReclaimed, StopsNotebooks: true,
		StopMessage: "borrowed GPUs reclaimed for another workspace's guarantee", Victims: "runs on borrowed GPUs",
	},
	GroundPreemption: {
		covers:     func(victim, waiting *Run) bool { return victim.IsPreemptibleBy(waiting.Workspace, waiting.Priority) },
		StopReason: ReasonPreempted, FollowsQueue: true,
		StopMessage: "preempted by a higher-priority run", Victims: "lower-priority runs",
	},
	GroundTurn: {
		covers: (*Run).HasOvertaken, Includes: GroundPreemption,
		WarningTime: ReclaimWarningTime, StopReason: ReasonReclaimed,
		StopMessage: "preempted by a run that was ahead of it in the queue", Victims: "runs that overtook it",
	},
	GroundOwnArray: {
		covers: (*Run).IsOwnSweepOf, Includes: GroundTurn,
		WarningTime: ReclaimWarningTime, StopReason: ReasonReclaimed,
		StopMessage: "preempted by {run} (same user)", Victims: "the same user's newest array tasks",
	},
}

// IsValid reports whether g is one of the grounds.
func (g Ground) IsValid() bool { return g > 0 && int(g) < len(groundRules) }

// Rule returns the ground's rule, which is empty for an invalid ground.
func (g Ground) Rule() *GroundRule {
	if !g.IsValid() {
		g = 0
	}
	return &groundRules[g]
}

// Against returns the ground, g or one that it includes, on which waiting may stop victim, or 0 if there is none.
func (g Ground) Against(victim, waiting *Run) Ground {
	for ; g.IsValid(); g = g.Rule().Includes {
		if g.Rule().covers(victim, waiting) {
			return g
		}
	}
	return 0
}

// Requeues reports whether a victim's instance goes back to the queue.
func (r *GroundRule) Requeues(inst *Instance) bool {
	return !r.StopsNotebooks || inst.Kind == KindJob || inst.Preemptible || !inst.Spec.Stoppable || inst.RestartPolicy.Mode == RestartAlways
}

// ClaimedGround returns the ground on which other runs are making room for a pending run, or 0 if none are.
func (r *Run) ClaimedGround() Ground {
	if !r.IsReclaiming() {
		return 0
	}
	return r.Ground
}
