package model

import "time"

// DefaultIdleKeep is how long a KeepRequest without a time postpones an idle stop. GPUs are never kept idle indefinitely.
const DefaultIdleKeep = 4 * time.Hour

// KeepRequest postpones the automatic stop or deletion of an instance, a job or a detached volume. It never creates a
// deletion or brings one forward, except with Undo.
type KeepRequest struct {
	Until time.Time `json:"until,omitzero" doc:"keep the instance, job or volume until this time, e.g. 2026-01-31T12:00:00Z; if omitted, it's kept until you delete it and any idle timeout is suspended for 4 hours"`
	Undo  bool      `json:"undo,omitempty" doc:"restore the default retention and idle timeout; can't be combined with until"`
}

// IsKeptAt reports whether a KeepRequest protects a job from deletion at a time.
func (i *Instance) IsKeptAt(at time.Time) bool { return i.Keep || i.KeptUntil.After(at) }
