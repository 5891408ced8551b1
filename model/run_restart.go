package model

import (
	"cmp"
	"fmt"
	"time"

	"berth/internal/words"
)

// RestartMode says after which ends of a run a new run is started. An instance that its owner
// has stopped is never restarted.
type RestartMode string

// The restart modes. Each mode includes the cases of the modes before.
const (
	RestartNever     RestartMode = "never"
	RestartOnLoss    RestartMode = "on-loss"    // the node rebooted or is lost
	RestartOnFailure RestartMode = "on-failure" // the process failed
	RestartAlways    RestartMode = "always"     // the process ended without an error
)

// RestartOptions say whether an instance starts again after the end of a run. The tags are those of Options.
type RestartOptions[N any] struct {
	Mode RestartMode `json:"mode,omitempty" cbor:"1,keyasint,omitempty" enum:"never,on-loss,on-failure,always" doc:"when to restart: never, on-loss (node lost), on-failure or always (default: never for jobs without failover, otherwise on-loss)"`
	// A run that lived for RestartCountResetAfter resets the count, except for a job.
	MaxRestarts N `json:"max_restarts,omitempty" cbor:"2,keyasint,omitempty" minimum:"0" most:"1000000" doc:"max restarts (total for jobs, consecutive for other instances); 0 for no limit"`
}

// RestartPolicy is the policy of an instance. An empty Mode means on-loss for interactive instances and never for jobs.
type RestartPolicy RestartOptions[int]

// RestartRequest is the restart policy of a request or a template, in which each field may be unset.
type RestartRequest RestartOptions[*int]

// The parts of a description of restarts that follow the mode.
const (
	RestartOnUnreachable = "on-unreachable" // with the failover time
	RestartOnGPUFault    = "on-gpu-fault"   // the fault policy
	RestartOnTimeout     = "on-timeout"     // with TimeoutRestarts
)

// DescribeRestart returns all settings that say when the instance starts again, as the value of the flag --restart, such
// as "on-failure:3,on-unreachable:15m,on-gpu-fault".
func (i *Instance) DescribeRestart() string {
	text := string(i.RestartPolicy.WithDefault(i.Kind).Mode)
	if limit := i.RestartPolicy.MaxRestarts; limit > 0 && text != string(RestartNever) {
		text += fmt.Sprintf(":%d", limit)
	}
	if i.TimeoutRestarts > 0 {
		text += fmt.Sprintf(",%s:%d", RestartOnTimeout, i.TimeoutRestarts)
	}
	if i.FailoverAfter > 0 {
		text += "," + RestartOnUnreachable + ":" + words.Seconds(int64(i.FailoverAfter))
	}

	onFault := i.Spec.OnFault
	if i.ChangeableOptions != nil { // an answer of the API has no Spec
		onFault = i.OnFault
	}
	if onFault != "" {
		text += "," + RestartOnGPUFault + map[FaultPolicy]string{FaultExclude: ":never", FaultObserve: ":observe"}[onFault]
	}
	return text
}

// The delay before a restart doubles with each restart in a row.
const (
	MinRestartDelay        = 5 * time.Second
	MaxRestartDelay        = 5 * time.Minute
	RestartCountResetAfter = 10 * time.Minute
)

// RestartDelay returns the delay before the n-th restart in a row, counted from 1.
func RestartDelay(n int) time.Duration {
	d := MinRestartDelay
	for ; n > 1 && d < MaxRestartDelay; n-- {
		d *= 2
	}
	return min(d, MaxRestartDelay)
}

// ReasonRestartBackoff is the reason of a pending run that waits for its restart delay.
const ReasonRestartBackoff = "restart_backoff"

// ReasonWaitingForOtherPlace is the reason of a restart that waits for another node or GPU, because the only free node
// or GPU is the one on which the previous run has just failed.
const ReasonWaitingForOtherPlace = "waiting_for_other_place"

// ReasonCrashLoop is the reason of a run that could preempt others, but waits because its job keeps crashing.
const ReasonCrashLoop = "crash_loop"

// CrashLoop counts a job's consecutive runs that exited within RestartCountResetAfter without finishing their work.
type CrashLoop struct {
	Count  int       `cbor:"1,keyasint"`
	LastAt time.Time `cbor:"2,keyasint"`
	// PreemptingSince is when an array first stopped other work, counting from the end of its last long task.
	PreemptingSince time.Time `cbor:"3,keyasint,omitzero"`
}

// IsDelayed reports whether a restart waits on purpose: for its backoff, for another node or GPU, or to spare other
// runs. A start request of a user ends such a wait.
func (r *Run) IsDelayed(at time.Time) bool {
	return r.Phase == PhasePending && (r.NotBefore.After(at) || r.Reason == ReasonWaitingForOtherPlace || r.Reason == ReasonCrashLoop)
}

// WithDefault returns the policy with an empty mode replaced by the default of the kind of run.
func (p RestartPolicy) WithDefault(kind RunKind) RestartPolicy {
	if p.Mode != "" {
		return p
	}
	p.Mode = RestartOnLoss
	if kind == KindJob {
		p.Mode = RestartNever
	}
	return p
}

// The failover time of an instance says how long its node may be unreachable until the run ends, so that it can start
// elsewhere. The node enforces the same time as a lease, which the leader renews.

// GangFailoverAfter is the default failover time of a gang in seconds. The other members can't work without a lost member.
// The time can't be much shorter: during an upgrade the cluster may have no leader that renews leases, and the nodes would
// stop healthy gangs. A lease is renewed after a quarter of its time, so gangs survive more than ten minutes without a leader.
const GangFailoverAfter = 15 * 60

// MaxUncountedLosses is how many runs of a job in a row may be lost with their nodes without using up a restart. Further
// losses count, because the program may be the cause of the failures of the hosts.
const MaxUncountedLosses = 3

// UsesGangFailover reports whether a request gets GangFailoverAfter by default.
func (t *Template) UsesGangFailover(r *CreateInstanceRequest) bool {
	return r.Ranks > 0 && r.FailoverAfter == nil && t.FailoverAfter == nil
}

// PoliciesOfNew returns the policies of the instance or gang that a request creates. A job with a failover time starts
// again after the loss of its node, unless the request or the template has a restart mode.
func (t *Template) PoliciesOfNew(r *CreateInstanceRequest) Policies {
	p := t.PoliciesFor(&r.PolicyRequest)
	if t.UsesGangFailover(r) {
		p.FailoverAfter = GangFailoverAfter
	}

	if t.Kind == KindJob && p.FailoverAfter > 0 && p.RestartPolicy.Mode == "" {
		// By default, the uncounted losses are followed by as many counted ones.
		p.RestartPolicy = RestartPolicy{
			Mode:        RestartOnLoss,
			MaxRestarts: cmp.Or(p.RestartPolicy.MaxRestarts, MaxUncountedLosses),
		}
	}
	return p
}

// HasFailover reports whether an instance is a job with a failover time. Such a job doesn't depend on its node.
func (i *Instance) HasFailover() bool { return i.Kind == KindJob && i.FailoverAfter > 0 }

// IsLostJobRun reports whether run belongs to a job with a failover time, and was lost with its node.
func (i *Instance) IsLostJobRun(run *Run) bool { return i.HasFailover() && run.Phase == PhaseLost }

// CountRestart returns the number that the next restart has toward MaxRestarts, and its delay. restarts is the count so
// far, and ranLong reports whether the process lasted RestartCountResetAfter. A job's count is never reset, or a
// program that always fails after hours would spend money forever.
func CountRestart(kind RunKind, restarts int, ranLong bool) (count int, delay time.Duration) {
	switch {
	case !ranLong:
		return restarts + 1, RestartDelay(restarts + 1)
	case kind == KindJob:
		return restarts + 1, MinRestartDelay
	}
	return 1, MinRestartDelay
}

// IsExceededBy reports whether the restart with this number is over the limit.
func (p RestartPolicy) IsExceededBy(count int) bool {
	return p.MaxRestarts > 0 && count > p.MaxRestarts
}

// LocalRestarts records how a node restarted a run's process on its own, because it couldn't reach the cluster.
type LocalRestarts struct {
	Total int `json:"total" cbor:"1,keyasint" max:"capacity"`
	// Count is the new value of Run.Restarts.
	Count int `json:"count" cbor:"2,keyasint" max:"capacity"`
	// EarlierMS is the combined run time of the processes before the current one.
	EarlierMS int64  `json:"earlier_ms" cbor:"3,keyasint"`
	LastExit  string `json:"last_exit" cbor:"4,keyasint" max:"message"`
}

// AllowsRestart reports whether a new run follows if a run fails. restarts is Run.Restarts of the failing run.
func (p RestartPolicy) AllowsRestart(kind RunKind, restarts int) bool {
	return p.WithDefault(kind).ShouldRestart(PhaseFailed) && !p.IsExceededBy(restarts+1)
}

// ShouldRestart reports whether a new run follows a run that ended in this phase.
func (p RestartPolicy) ShouldRestart(end Phase) bool {
	switch end {
	case PhaseLost:
		return p.Mode != RestartNever
	case PhaseFailed:
		return p.Mode == RestartOnFailure || p.Mode == RestartAlways
	case PhaseSucceeded:
		return p.Mode == RestartAlways
	}
	return false
}
