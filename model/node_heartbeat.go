package model

import (
	"time"
)

// Heartbeat is the message that a node periodically sends to the leader. It includes how long
// each of the node's runs had been running as of Stamp. Heartbeats aren't written to the log:
// the leader just keeps each node's latest one.
type Heartbeat struct {
	Node  string        `json:"node"`
	Stamp BootTimestamp `json:"stamp"`
	Runs  []RunLifetime `json:"runs,omitempty"` // all runs on the node that haven't ended
}

// HeartbeatInterval is how often a node sends a heartbeat.
const HeartbeatInterval = 2 * time.Second

// RunLifetime says how long a run's process has been running. LivedMS is 0 if it hasn't started.
type RunLifetime struct {
	Run     string `json:"run" cbor:"1,keyasint"`
	LivedMS int64  `json:"lived_ms" cbor:"2,keyasint,omitempty"`
	// EndMS is when the node's watchdog, berth-guard, will stop the run, in milliseconds on the node's boot clock. It's
	// 0 if there is no deadline. If the node goes silent, the leader only ends the run at a deadline that the node has
	// confirmed here.
	EndMS int64 `json:"end_ms,omitempty" cbor:"3,keyasint,omitempty"`
	// Unused says for how much of LivedMS the run's GPUs were broken or idle. It also holds the startup time, which
	// isn't part of LivedMS.
	Unused UnusedTime `json:"unused,omitzero" cbor:"4,keyasint,omitzero"`
	// FrozenMS is the part of Unused.BrokenMS in which the container was frozen because the node's disk was full.
	FrozenMS int64 `json:"frozen_ms,omitempty" cbor:"1701,keyasint,omitempty" since:"2"`
	// PulledMiB is the progress of the largest image pull that the run has waited for.
	PulledMiB int64 `json:"pulled_mib,omitempty" cbor:"30,keyasint,omitempty"`
	// Restarts is the run's restart count, including restarts that the node made on its own (LocalRestarts.Count).
	// It's set only in Report.Lifetimes, never in a heartbeat.
	Restarts int `json:"restarts,omitempty" cbor:"850,keyasint,omitempty" max:"capacity"`
}

// Validate checks the number of runs and the length of each ID.
func (h *Heartbeat) Validate() error {
	// The boot ID needs a limit because it's written to the Raft log each time the leader extends a run's lease.
	if err := validateText("stamp.boot_id", h.Stamp.BootID, MaxNodeID); err != nil {
		return err
	}
	if err := validateCount("runs", len(h.Runs), MaxNodeRuns); err != nil {
		return err
	}
	if err := ValidateRange("stamp.boottime_ms", h.Stamp.BoottimeMS, 0, maxNodeCapacity); err != nil {
		return err
	}

	for i := range h.Runs {
		if err := validateText("runs", h.Runs[i].Run, MaxNodeID); err != nil {
			return err
		}
	}
	return nil
}
