package model

import (
	"time"

	"berth/internal/words"
)

// DrainNodeRequest drains a node: no new runs start there, and the runs that remain at the deadline are stopped.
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

// The drain timeout is how long runs have before a draining node stops them.
const (
	DefaultDrainTimeout = time.Hour
	MaxDrainTimeout     = 30 * 24 * time.Hour
)

// DrainDeviceRequest drains a single GPU, in the same way as a node. If the caller has already drained the GPU, the
// request updates that drain.
type DrainDeviceRequest struct {
	Reason          string    `json:"reason,omitempty" doc:"one-line reason, visible to all users; omit to keep an existing drain's reason"`
	Source          string    `json:"source,omitempty" doc:"tool or check requesting the drain, e.g. dcgm; a GPU has one drain per user and source"`
	DeadlineSeconds *int64    `json:"deadline_seconds,omitempty" minimum:"0" maximum:"2592000" doc:"time until remaining runs are stopped; 0 to stop them now (default: 1h). Repeating a request with the same value keeps the original deadline"`
	DurationSeconds int64     `json:"duration_seconds,omitempty" minimum:"0" maximum:"31536000" doc:"how long the drain lasts (default: indefinitely, unless until is set)"`
	Until           time.Time `json:"until,omitzero" doc:"when the drain ends; alternative to duration_seconds"`
}

// MaxDrainDuration is the longest that a time-limited GPU drain can last.
const MaxDrainDuration = 365 * 24 * time.Hour

// maxDrainReason is the maximum length of a drain's reason, in bytes.
const maxDrainReason = 200

// Validate checks the request. now is the time at which it's being applied.
func (r *DrainDeviceRequest) Validate(now time.Time) error {
	if !r.Until.IsZero() {
		if r.DurationSeconds != 0 {
			return InvalidField("until", "can't be combined with a duration")
		}
		latest := now.Add(MaxDrainDuration)
		if !r.Until.After(now) || r.Until.After(latest) {
			return InvalidField("until", "must be between now and %s (got %s)", words.Time(latest), words.Time(r.Until))
		}
	}

	if err := validateName("reason", r.Reason, maxDrainReason); err != nil {
		return err
	}
	if err := validateName("source", r.Source, MaxName); err != nil {
		return err
	}

	if r.DeadlineSeconds != nil {
		maxDeadline := int64(MaxDrainTimeout.Seconds())
		if err := ValidateRange("deadline_seconds", *r.DeadlineSeconds, 0, maxDeadline); err != nil {
			return err
		}
	}
	return ValidateRange("duration_seconds", r.DurationSeconds, 0, int64(MaxDrainDuration.Seconds()))
}

// EnableDeviceRequest ends the caller's drain of a GPU.
type EnableDeviceRequest struct {
	Source string `json:"source,omitempty" doc:"source of the drain to remove, as specified when the GPU was drained"`
	All    bool   `json:"all,omitempty" doc:"also end drains started by other users or tools (cluster admins only)"`
}

// AfterStop says what happens after a node drain stops a run.
type AfterStop string

const (
	AfterStopMoves AfterStop = "moves"         // the next run starts on another node
	AfterStopWaits AfterStop = "waits"         // the volume is on this node, so the next run waits for it
	AfterStopNone  AfterStop = "stays_stopped" // there is no next run
)

const (
	// ReasonNodeDrained means that a run was stopped because its node was drained.
	ReasonNodeDrained = "node_drained"
	// ReasonGPUDrained means that a run was stopped because its GPU was drained. Until the drain's deadline, it's also
	// the reason shown for the run's instance.
	ReasonGPUDrained = "gpu_drained"
)
