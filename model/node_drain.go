package model

import (
	"cmp"
	"time"

	"berth/internal/words"
)

// DrainNodeRequest drains a node.
type DrainNodeRequest struct {
	DeadlineSeconds *int64 `json:"deadline_seconds,omitempty" minimum:"0" maximum:"2592000" doc:"time until remaining runs are stopped; 0 to stop them now (default: 1h)"`
	Volumes         bool   `json:"volumes,omitempty" doc:"also move all volumes to other nodes"`
}

// NodeVolume is a volume that is still on a drained node.
type NodeVolume struct {
	ID      string `json:"id"`
	Name    string `json:"instance_name"`
	Owner   string `json:"owner"`
	DataMiB int64  `json:"data_mib"`
	Message string `json:"message,omitempty" doc:"move progress, or why the volume isn't moving"`
	IsStuck bool   `json:"is_stuck,omitempty" doc:"whether the volume can't be moved"`
}

// Time that runs get before a draining node stops them.
const (
	DefaultDrainTimeout = time.Hour
	MaxDrainTimeout     = 30 * 24 * time.Hour
)

// DrainDeviceRequest drains a GPU, or changes the caller's drain of the GPU.
type DrainDeviceRequest struct {
	Reason          string    `json:"reason,omitempty" doc:"one-line reason, visible to all users; omit to keep an existing drain's reason"`
	Source          string    `json:"source,omitempty" doc:"tool or check requesting the drain, e.g. dcgm; a GPU has one drain per user and source"`
	DeadlineSeconds *int64    `json:"deadline_seconds,omitempty" minimum:"0" maximum:"2592000" doc:"time until remaining runs are stopped; 0 to stop them now (default: 1h). Repeating a request with the same value keeps the original deadline"`
	DurationSeconds int64     `json:"duration_seconds,omitempty" minimum:"0" maximum:"31536000" doc:"how long the drain lasts (default: indefinitely, unless until is set)"`
	Until           time.Time `json:"until,omitzero" doc:"when the drain ends; alternative to duration_seconds"`
}

// MaxDrainDuration is the longest drain of a GPU that ends by itself.
const MaxDrainDuration = 365 * 24 * time.Hour

// maxDrainReason is the length in bytes of the longest reason for a drain.
const maxDrainReason = 200

// Validate checks a request at the time of its execution.
func (r *DrainDeviceRequest) Validate(now time.Time) error {
	switch {
	case r.Until.IsZero():
	case r.DurationSeconds != 0:
		return InvalidField("until", "can't be combined with a duration")
	case !r.Until.After(now) || r.Until.After(now.Add(MaxDrainDuration)):
		return InvalidField("until", "must be between now and %s (got %s)", words.Time(now.Add(MaxDrainDuration)), words.Time(r.Until))
	}
	return cmp.Or(validateName("reason", r.Reason, maxDrainReason), validateName("source", r.Source, MaxName),
		ValidateRange("deadline_seconds", *cmp.Or(r.DeadlineSeconds, new(int64)), 0, int64(MaxDrainTimeout.Seconds())),
		ValidateRange("duration_seconds", r.DurationSeconds, 0, int64(MaxDrainDuration.Seconds())))
}

// EnableDeviceRequest ends the caller's drain of a GPU.
type EnableDeviceRequest struct {
	Source string `json:"source,omitempty" doc:"source of the drain to remove, as specified when the GPU was drained"`
	All    bool   `json:"all,omitempty" doc:"also end drains started by other users or tools (cluster admins only)"`
}

// AfterStop says what follows when a drain of the node stops a run.
type AfterStop string

// The consequences of a drain for a run.
const (
	AfterStopMoves AfterStop = "moves"         // another node starts the next run
	AfterStopWaits AfterStop = "waits"         // the disk is on the node, so the next run waits for the node
	AfterStopNone  AfterStop = "stays_stopped" // no run follows
)

// Reasons that result from a drain.
const (
	ReasonNodeDrained = "node_drained" // stop reason of a run
	ReasonGPUDrained  = "gpu_drained"  // stop reason of a run, and reason of its instance until the deadline
)
