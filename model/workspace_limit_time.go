package model

import (
	"berth/internal/words"
)

// A workspace's time limits cap the max duration and idle timeout of its runs. A run is one start of an instance. The
// caps are applied only to the run, and the instance keeps the values that its owner requested. That way, later runs
// reflect any change to the limits.

// CapTime returns seconds, capped at limit. A seconds value of 0 means "never", which is longer than any limit. A nil
// limit means unlimited.
func CapTime(seconds int64, limit *int64) int64 {
	if exceedsTime(seconds, limit) {
		return *limit
	}
	return seconds
}

// exceedsTime reports whether seconds is over limit, with 0 and nil meaning the same as in CapTime.
func exceedsTime(seconds int64, limit *int64) bool {
	return limit != nil && (seconds == 0 || seconds > *limit)
}

// FollowWorkspace applies the workspace's GPU fault policy and time limits to the run. A run that's already placed on a
// node keeps its max duration, because a shorter one could stop the run without warning.
func (r *Run) FollowWorkspace(w *Workspace) {
	r.inheritOnFault(w)
	if r.Phase == PhasePending {
		r.Spec.MaxDuration = CapTime(r.Spec.MaxDuration, w.Limits.MaxDuration)
	}
	if r.Resources.GPUCount > 0 {
		r.Spec.IdleTimeout = CapTime(r.Spec.IdleTimeout, w.Limits.IdleTimeout)
	}
}

// RequestedDuration returns the run's max duration in seconds, if the user asked for one. Otherwise it returns 0, even
// if the workspace's limit applies, because that limit says nothing about how long the run needs. inst is the run's
// instance and may be nil.
func (r *Run) RequestedDuration(inst *Instance) int64 {
	if inst != nil && inst.Spec.MaxDuration == 0 {
		return 0
	}
	return r.Spec.MaxDuration
}

// WithTimeLimits returns a copy of the instance with the max duration and idle timeout that its next run will get. A
// nil workspace has no limits.
func (i *Instance) WithTimeLimits(w *Workspace) *Instance {
	if w == nil {
		w = &Workspace{}
	}

	// Apply the limits to a throwaway run, so that the rules are the same as for a real one.
	next := Run{Phase: PhasePending, Resources: i.Resources, Spec: i.Spec}
	next.FollowWorkspace(w)

	capped := *i
	capped.Spec.MaxDuration = next.Spec.MaxDuration
	capped.Spec.IdleTimeout = next.Spec.IdleTimeout
	return &capped
}

// CheckTimeLimits returns an error if the request asks for more time than the workspace allows.
func (w *Workspace) CheckTimeLimits(requested *Spec, gpuCount int) error {
	check := func(field, flag string, seconds, limit *int64) error {
		if seconds == nil || !exceedsTime(*seconds, limit) {
			return nil
		}

		wanted := words.Seconds(*seconds)
		if *seconds == 0 {
			wanted = "unlimited"
		}
		allowed := words.Seconds(*limit)
		return InvalidField(field, "workspace %s allows at most %s (requested %s)", w.Slug, allowed, wanted).
			Advise("Use --%s %s or less, or ask a workspace admin to raise the limit", flag, allowed)
	}

	if err := check("max_duration_seconds", "max-duration", requested.MaxDuration, w.Limits.MaxDuration); err != nil {
		return err
	}

	// The idle timeout limit applies only to runs with GPUs.
	if gpuCount == 0 {
		return nil
	}
	return check("idle_timeout_seconds", "idle-timeout", requested.IdleTimeout, w.Limits.IdleTimeout)
}
