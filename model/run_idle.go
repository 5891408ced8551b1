package model

import (
	"slices"
	"time"

	"berth/gpu"
)

// A run that leaves its GPUs idle for its idle timeout is stopped, so that others can use them. The node reports the
// run as idle shortly before the timeout, which gives the cluster time to warn the owner.

// DefaultIdleTimeout is a new workspace's idle timeout, in seconds. Twelve hours is short enough to free the GPUs of a
// forgotten notebook overnight, and long enough that notebooks aren't stopped during a break in the workday.
const DefaultIdleTimeout = 12 * 60 * 60

// MaxIdleTimeout is the longest idle timeout in seconds.
const MaxIdleTimeout = 30 * 24 * 60 * 60

// ReasonIdle means that a run was stopped because its GPUs were idle.
const ReasonIdle = "idle_timeout"

// defaultIdleWarning is the usual time between warning an idle run and stopping it. IdleWarningTime adjusts it.
const defaultIdleWarning = 10 * time.Minute

// RunIdle is a node's report of whether a run has been idle long enough for its owner to be warned. A run is idle when
// it isn't using its GPUs, CPUs or connections and, if it's a job, isn't writing anything.
type RunIdle struct {
	Run    string    `json:"run" cbor:"1,keyasint"`
	Epoch  gpu.Epoch `json:"epoch" cbor:"2,keyasint"`
	IsIdle bool      `json:"is_idle,omitempty" cbor:"3,keyasint,omitempty"`
}

// IsIdle reports whether the run was idle as of its node's latest report.
func (r *Run) IsIdle() bool {
	return r.IsIdleInBusyGang || r.IsIdleService() || r.Warnings.Of(ReasonIdle) != nil
}

// IdleWarningTime returns the time between warning an idle run and stopping it. It's normally 10 minutes. If the idle
// timeout is under 20 minutes, it's half of the timeout. If the timeout is over two hours, it's a twelfth.
func (s *RunSpec) IdleWarningTime() time.Duration {
	timeout := s.idleTimeout()
	warning := min(defaultIdleWarning, timeout/2)
	return max(warning, timeout/12)
}

// IdleWarningAfter returns how long a run must be idle before its node reports it.
func (s *RunSpec) IdleWarningAfter() time.Duration {
	if s.IsService() {
		return ServiceIdleAfter
	}
	return s.idleTimeout() - s.IdleWarningTime()
}

// WatchesIdleness reports whether the cluster needs to know when the run is idle.
func (s *RunSpec) WatchesIdleness() bool { return s.IdleTimeout > 0 || s.IsService() }

func (s *RunSpec) idleTimeout() time.Duration { return time.Duration(s.IdleTimeout) * time.Second }

// GetsDefaultIdleTimeout reports whether an instance that doesn't set an idle timeout inherits its workspace's default.
// Services don't, because they have their own default.
func (s *RunSpec) GetsDefaultIdleTimeout(kind RunKind, gpuCount int) bool {
	if gpuCount == 0 || !s.Stoppable || s.IsService() {
		return false
	}

	// A job with a published port is a server, and berth can't see the requests that it's handling.
	hasPublishedPort := slices.ContainsFunc(s.Ports, func(p Port) bool { return p.IsPublished() })
	return kind != KindJob || !hasPublishedPort
}

// CheckIdleTimeout returns an error if s, the options in a request, sets an idle timeout on an instance that has no
// GPUs and isn't a service. final is the spec that results from applying the request.
func (s *Spec) CheckIdleTimeout(final *RunSpec, gpuCount int) error {
	setsTimeout := s.IdleTimeout != nil && *s.IdleTimeout > 0
	if setsTimeout && gpuCount == 0 && !final.IsService() {
		return InvalidField("idle_timeout_seconds", "must be 0 for an instance without GPUs")
	}
	return nil
}
