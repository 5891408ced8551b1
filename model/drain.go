package model

import (
	"cmp"
	"time"

	"berth/internal/words"
)

// DrainNodeRequest drains a node.
type DrainNodeRequest struct {
	DeadlineSeconds *int64 `json:"deadline_seconds,omitempty" minimum:"0" maximum:"2592000" doc:"time until the remaining runs are stopped; default: one hour; 0: stop now"`
	Volumes         bool   `json:"volumes,omitempty" doc:"also move all volumes to other nodes"`
}

// NodeVolume is a volume that is still on a drained node.
type NodeVolume struct {
	ID      string `json:"id"`
	Name    string `json:"instance_name"`
	Owner   string `json:"owner"`
	DataMiB int64  `json:"data_mib"`
	Message string `json:"message,omitempty" doc:"the progress of its move, or why it doesn't move"`
	IsStuck bool   `json:"is_stuck,omitempty" doc:"the drain should move the volume, but can't"`
}

// Time that runs get before a draining node stops them.
const (
	DefaultDrainTimeout = time.Hour
	MaxDrainTimeout     = 30 * 24 * time.Hour
)

// DrainDeviceRequest drains a GPU, or changes the caller's drain of the GPU.
type DrainDeviceRequest struct {
	Reason          string    `json:"reason,omitempty" doc:"one line that all users can read; absent: an existing drain keeps its reason"`
	Source          string    `json:"source,omitempty" doc:"name of the program or the check, such as dcgm; a GPU has one drain for each user and source"`
	DeadlineSeconds *int64    `json:"deadline_seconds,omitempty" minimum:"0" maximum:"2592000" doc:"time until the remaining runs are stopped; default: one hour; 0: stop now. A repeated request with the same value keeps the first deadline"`
	DurationSeconds int64     `json:"duration_seconds,omitempty" minimum:"0" maximum:"31536000" doc:"time from now until the drain ends by itself; without this and until: never"`
	Until           time.Time `json:"until,omitzero" doc:"end of the drain, instead of duration_seconds"`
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
		return InvalidField("until", "can't be combined with duration_seconds")
	case !r.Until.After(now) || r.Until.After(now.Add(MaxDrainDuration)):
		return InvalidField("until", "%s isn't between now and %s", words.Time(r.Until), words.Time(now.Add(MaxDrainDuration)))
	}
	return cmp.Or(validateName("reason", r.Reason, maxDrainReason), validateName("source", r.Source, MaxName),
		ValidateRange("deadline_seconds", *cmp.Or(r.DeadlineSeconds, new(int64)), 0, int64(MaxDrainTimeout.Seconds())),
		ValidateRange("duration_seconds", r.DurationSeconds, 0, int64(MaxDrainDuration.Seconds())))
}

// EnableDeviceRequest ends the caller's drain of a GPU.
type EnableDeviceRequest struct {
	Source string `json:"source,omitempty" doc:"source that the request for the drain has named"`
	All    bool   `json:"all,omitempty" doc:"also end the drains of other users and sources; only for cluster admins"`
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
