package model

import "time"

// DefaultIdleKeep is how long a KeepRequest suspends the idle timeout if the request doesn't specify a time. It's
// finite so that idle GPUs are never held indefinitely.
const DefaultIdleKeep = 4 * time.Hour

// KeepRequest postpones the automatic stop or deletion of an instance, a job or a detached volume. Unless Undo is set,
// it can only delay a deletion: it never schedules a new one or makes one happen sooner.
type KeepRequest struct {
	Until time.Time `json:"until,omitzero" doc:"keep the instance, job or volume until this time, e.g. 2026-01-31T12:00:00Z; if omitted, it's kept until you delete it and any idle timeout is suspended for 4 hours"`
	Undo  bool      `json:"undo,omitempty" doc:"restore the default retention and idle timeout; can't be combined with until"`
}

// IsKeptAt reports whether a KeepRequest protects the job from deletion at the given time.
func (i *Instance) IsKeptAt(at time.Time) bool { return i.Keep || i.KeptUntil.After(at) }
