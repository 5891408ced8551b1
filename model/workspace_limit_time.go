package model

import (
	"cmp"

	"berth/internal/words"
)

// The time limits of a workspace cap the max duration and the idle timeout of its runs. An instance keeps its own values,
// so its runs follow a later change of the limits.

// CapTime returns a time in seconds, or the limit if the time is longer. The time 0 means "never", and a nil limit means
// "no limit".
func CapTime(seconds int64, limit *int64) int64 {
	if exceedsTime(seconds, limit) {
		return *limit
	}
	return seconds
}

func exceedsTime(seconds int64, limit *int64) bool {
	return limit != nil && (seconds == 0 || seconds > *limit)
}

// FollowWorkspace gives a run the fault policy and the time limits of its workspace. A run that has a place keeps its
// max duration, because a shorter time could end the run without a warning.
func (r *Run) FollowWorkspace(w *Workspace) {
	r.inheritOnFault(w)
	if r.Phase == PhasePending {
		r.Spec.MaxDuration = CapTime(r.Spec.MaxDuration, w.Limits.MaxDuration)
	}
	if r.Resources.GPUCount > 0 {
		r.Spec.IdleTimeout = CapTime(r.Spec.IdleTimeout, w.Limits.IdleTimeout)
	}
}

// AskedDuration returns the max duration of a run in seconds; 0: there is none, or only the limit of the workspace has set
// it. Such a limit says nothing about the time that the run needs. inst is the instance of the run, and may be nil.
func (r *Run) AskedDuration(inst *Instance) int64 {
	if inst != nil && inst.Spec.MaxDuration == 0 {
		return 0
	}
	return r.Spec.MaxDuration
}

// WithTimeLimits returns a copy of the instance with the max duration and the idle timeout that its next run gets. A nil
// workspace has no limits.
func (i *Instance) WithTimeLimits(w *Workspace) *Instance {
	n := *i
	next := Run{Phase: PhasePending, Resources: i.Resources, Spec: i.Spec}
	next.FollowWorkspace(cmp.Or(w, &Workspace{}))
	n.Spec.MaxDuration = next.Spec.MaxDuration
	n.Spec.IdleTimeout = next.Spec.IdleTimeout
	return &n
}

// CheckTimeLimits refuses a request for more time than the workspace allows.
func (w *Workspace) CheckTimeLimits(requested *Spec, gpuCount int) error {
	check := func(field, flag string, seconds, limit *int64) error {
		if seconds == nil || !exceedsTime(*seconds, limit) {
			return nil
		}
		wanted := words.Seconds(*seconds)
		if *seconds == 0 {
			wanted = "unlimited"
		}
		return InvalidField(field, "workspace %s allows at most %s (requested %s)", w.Slug, words.Seconds(*limit), wanted).
			Advise("Use --%s %s or less, or ask a workspace admin to raise the limit", flag, words.Seconds(*limit))
	}

	if err := check("max_duration_seconds", "max-duration", requested.MaxDuration, w.Limits.MaxDuration); err != nil || gpuCount == 0 {
		return err
	}
	return check("idle_timeout_seconds", "idle-timeout", requested.IdleTimeout, w.Limits.IdleTimeout)
}
