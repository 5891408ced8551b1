package model

import (
	"slices"
	"time"

	"berth/gpu"
)

// DefaultIdleTimeout is the idle timeout of a new workspace in seconds. A notebook that is forgotten in the evening gives
// its GPUs back before the next working day, but a pause within a working day never stops it.
const DefaultIdleTimeout = 12 * 60 * 60

// MaxIdleTimeout is the longest idle timeout in seconds.
const MaxIdleTimeout = 30 * 24 * 60 * 60

// ReasonIdle is the reason of a run that was stopped because its GPUs were idle.
const ReasonIdle = "idle_timeout"

// defaultIdleWarning is the time between the warning and the stop of an idle run. For an
// idle timeout below 20 minutes, the time is half of the timeout; above two hours, it is a twelfth.
const defaultIdleWarning = 10 * time.Minute

// RunIdle reports whether a run is idle: its GPUs, its cores and its connections haven't been used, and if it's a job, it
// has written nothing, for so long that the owner must be warned.
type RunIdle struct {
	Run    string    `json:"run" cbor:"1,keyasint"`
	Epoch  gpu.Epoch `json:"epoch" cbor:"2,keyasint"`
	IsIdle bool      `json:"is_idle,omitempty" cbor:"3,keyasint,omitempty"`
}

// IsIdle reports whether the latest report of the run's node says that the run is idle.
func (r *Run) IsIdle() bool {
	return r.IsIdleInBusyGang || r.IsIdleService() || r.Warnings.Of(ReasonIdle) != nil
}

// IdleWarningTime returns the time between the warning and the stop of an idle run.
func (s *RunSpec) IdleWarningTime() time.Duration {
	return max(min(defaultIdleWarning, s.idleTimeout()/2), s.idleTimeout()/12)
}

// IdleWarningAfter returns how long a run must be idle until its node reports it.
func (s *RunSpec) IdleWarningAfter() time.Duration {
	if s.IsService() {
		return ServiceIdleAfter
	}
	return s.idleTimeout() - s.IdleWarningTime()
}

// WatchesIdleness reports whether the cluster needs to know when the run is idle.
func (s *RunSpec) WatchesIdleness() bool { return s.IdleTimeout > 0 || s.IsService() }

func (s *RunSpec) idleTimeout() time.Duration { return time.Duration(s.IdleTimeout) * time.Second }

// GetsDefaultIdleTimeout reports whether an instance or a job that sets no idle timeout gets that of its workspace. A
// service has a default of its own.
func (s *RunSpec) GetsDefaultIdleTimeout(kind RunKind, gpuCount int) bool {
	if gpuCount == 0 || !s.Stoppable || s.IsService() {
		return false
	}

	// A job with a published port is a server. It waits for clients whose requests berth doesn't see.
	hasPublishedPort := slices.ContainsFunc(s.Ports, func(p Port) bool { return p.IsPublished() })
	return kind != KindJob || !hasPublishedPort
}

// CheckIdleTimeout rejects an idle timeout that a request sets for an instance that has no GPUs and isn't a service.
func (s *Spec) CheckIdleTimeout(final *RunSpec, gpuCount int) error {
	if s.IdleTimeout != nil && *s.IdleTimeout > 0 && gpuCount == 0 && !final.IsService() {
		return InvalidField("idle_timeout_seconds", "must be 0 for an instance without GPUs")
	}
	return nil
}
