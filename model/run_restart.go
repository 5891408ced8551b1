package model

import (
	"cmp"
	"fmt"
	"time"

	"berth/internal/words"
)

// RestartMode says when to start a new run after the previous one finishes. An instance that its owner stopped is
// never restarted.
type RestartMode string

// The restart modes. Each one also covers the cases of the modes before it.
const (
	RestartNever     RestartMode = "never"
	RestartOnLoss    RestartMode = "on-loss"    // the node rebooted or was lost
	RestartOnFailure RestartMode = "on-failure" // the process failed
	RestartAlways    RestartMode = "always"     // the process exited successfully
)

// RestartOptions say whether an instance is restarted when a run finishes. N is int, or *int where a value can be
// unset. See Options for the meaning of the struct tags.
type RestartOptions[N any] struct {
	Mode RestartMode `json:"mode,omitempty" cbor:"1,keyasint,omitempty" enum:"never,on-loss,on-failure,always" doc:"when to restart: never, on-loss (node lost), on-failure or always (default: never for jobs without failover, otherwise on-loss)"`
	// The restart count is reset when a run lasts for RestartCountResetAfter, unless the instance is a job.
	MaxRestarts N `json:"max_restarts,omitempty" cbor:"2,keyasint,omitempty" minimum:"0" most:"1000000" doc:"max restarts (total for jobs, consecutive for other instances); 0 for no limit"`
}

// RestartPolicy is an instance's restart policy. An empty Mode means on-loss for interactive instances and never for
// jobs.
type RestartPolicy RestartOptions[int]

// RestartRequest is the restart policy in a request or template, where any field may be unset.
type RestartRequest RestartOptions[*int]

// The keywords that can follow the mode in a --restart value.
const (
	RestartOnUnreachable = "on-unreachable" // followed by the value of FailoverAfter
	RestartOnGPUFault    = "on-gpu-fault"   // sets OnFault
	RestartOnTimeout     = "on-timeout"     // followed by the value of TimeoutRestarts
)

// DescribeRestart formats all of the instance's restart settings as a value for the --restart flag, such as
// "on-failure:3,on-unreachable:15m,on-gpu-fault".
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
	if i.ChangeableOptions != nil { // API responses carry the option here instead of in Spec
		onFault = i.OnFault
	}
	if onFault == "" {
		return text
	}

	text += "," + RestartOnGPUFault
	switch onFault {
	case FaultExclude:
		text += ":never"
	case FaultObserve:
		text += ":observe"
	}
	return text
}

// The restart delay doubles with each consecutive restart, from MinRestartDelay up to MaxRestartDelay. It starts over
// once a run lasts for RestartCountResetAfter.
const (
	MinRestartDelay        = 5 * time.Second
	MaxRestartDelay        = 5 * time.Minute
	RestartCountResetAfter = 10 * time.Minute
)

// RestartDelay returns the delay before the nth consecutive restart, counting from 1.
func RestartDelay(n int) time.Duration {
	d := MinRestartDelay
	for ; n > 1 && d < MaxRestartDelay; n-- {
		d *= 2
	}
	return min(d, MaxRestartDelay)
}

// ReasonRestartBackoff means that a pending run is waiting out its restart delay.
const ReasonRestartBackoff = "restart_backoff"

// ReasonWaitingForOtherPlace means that a restart is waiting for a different node or GPU, because the only free one
// is where the previous run just failed.
const ReasonWaitingForOtherPlace = "waiting_for_other_place"

// ReasonCrashLoop means that a run could preempt others, but is waiting instead because its job keeps crashing.
const ReasonCrashLoop = "crash_loop"

// CrashLoop counts a job's consecutive runs that exited within RestartCountResetAfter without finishing their work.
type CrashLoop struct {
	Count  int       `cbor:"1,keyasint"`
	LastAt time.Time `cbor:"2,keyasint"`
	// PreemptingSince is set only for a job array. It's when the array first preempted other runs for one of its tasks.
	// It starts over whenever a long-running task ends.
	PreemptingSince time.Time `cbor:"3,keyasint,omitzero"`
}

// IsDelayed reports whether a restart is being held back on purpose: for its backoff, for a different node or GPU, or
// to avoid preempting other runs. A user can end the wait by starting the instance.
func (r *Run) IsDelayed(at time.Time) bool {
	if r.Phase != PhasePending {
		return false
	}
	return r.NotBefore.After(at) || r.Reason == ReasonWaitingForOtherPlace || r.Reason == ReasonCrashLoop
}

// WithDefault returns the policy with an empty mode replaced by the default for the given kind of run.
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

// An instance's failover time (FailoverAfter) is how long its node can be unreachable before the run is stopped so that
// it can restart elsewhere. The node enforces the same deadline itself: it holds a lease for the run, and stops the run
// if the leader doesn't renew the lease in time.

// GangFailoverAfter is the default failover time, in seconds, for a gang (a job whose containers run together). Gangs
// have a default because the remaining containers can't make progress without the lost one.
//
// The time can't be much shorter. During an upgrade there may be no leader to renew leases, and nodes would stop
// healthy gangs. A lease is renewed after a quarter of its duration, so gangs survive more than ten minutes without a
// leader.
const GangFailoverAfter = 15 * 60

// MaxUncountedLosses is how many consecutive runs of a job can be lost with their nodes without using up a restart.
// Further losses do count, because the job itself may be what's bringing the nodes down.
const MaxUncountedLosses = 3

// UsesGangFailover reports whether a request gets GangFailoverAfter by default.
func (t *Template) UsesGangFailover(r *CreateInstanceRequest) bool {
	return r.Ranks > 0 && r.FailoverAfter == nil && t.FailoverAfter == nil
}

// PoliciesForNew returns the policies for the instance or gang that r creates. A job with a failover time is restarted
// when its node is lost, unless the request or the template sets a restart mode.
func (t *Template) PoliciesForNew(r *CreateInstanceRequest) Policies {
	p := t.PoliciesFor(&r.PolicyRequest)
	if t.UsesGangFailover(r) {
		p.FailoverAfter = GangFailoverAfter
	}

	if t.Kind == KindJob && p.FailoverAfter > 0 && p.RestartPolicy.Mode == "" {
		// Unless a limit was chosen, allow another MaxUncountedLosses restarts after the uncounted ones.
		p.RestartPolicy = RestartPolicy{
			Mode:        RestartOnLoss,
			MaxRestarts: cmp.Or(p.RestartPolicy.MaxRestarts, MaxUncountedLosses),
		}
	}
	return p
}

// HasFailover reports whether the instance is a job or service with a failover time, and so isn't tied to its node.
func (i *Instance) HasFailover() bool {
	return i.FailoverAfter > 0 && (i.Kind == KindJob || i.Spec.IsService())
}

// IsLostWithFailover reports whether the instance has failover and run was lost with its node.
func (i *Instance) IsLostWithFailover(run *Run) bool {
	return i.HasFailover() && run.Phase == PhaseLost
}

// CountRestart returns the count toward MaxRestarts after one more restart, and the delay before that restart.
// restarts is the count so far, and ranLong says whether the process lasted for RestartCountResetAfter. A long run
// resets the count, except for a job. Otherwise, a job that always fails after a few hours would spend money forever.
func CountRestart(kind RunKind, restarts int, ranLong bool) (count int, delay time.Duration) {
	if !ranLong {
		return restarts + 1, RestartDelay(restarts + 1)
	}
	if kind == KindJob {
		return restarts + 1, MinRestartDelay
	}
	return 1, MinRestartDelay
}

// IsExceededBy reports whether count restarts are more than the policy allows.
func (p RestartPolicy) IsExceededBy(count int) bool {
	return p.MaxRestarts > 0 && count > p.MaxRestarts
}

// LocalRestarts records how a node restarted a run's process on its own, because it couldn't reach the cluster.
type LocalRestarts struct {
	// Total is how many times the node has restarted the process.
	Total int `json:"total" cbor:"1,keyasint" max:"capacity"`
	// Count is the new value of Run.Restarts.
	Count int `json:"count" cbor:"2,keyasint" max:"capacity"`
	// EarlierMS is the combined run time of the processes before the current one.
	EarlierMS int64  `json:"earlier_ms" cbor:"3,keyasint"`
	LastExit  string `json:"last_exit" cbor:"4,keyasint" max:"message"`
}

// AllowsRestart reports whether a run would be restarted if it failed. restarts is that run's Run.Restarts.
func (p RestartPolicy) AllowsRestart(kind RunKind, restarts int) bool {
	return p.WithDefault(kind).ShouldRestart(PhaseFailed) && !p.IsExceededBy(restarts+1)
}

// ShouldRestart reports whether the mode calls for restarting a run that finished in the given phase.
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
