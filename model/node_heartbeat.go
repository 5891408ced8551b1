package model

import (
	"cmp"
	"time"
)

// Heartbeat is the periodic message of a node to the leader, with the ages of the node's
// processes at the time of Stamp. Heartbeats are not written to the log; the leader keeps the
// latest of each node.
type Heartbeat struct {
	Node  string        `json:"node"`
	Stamp BootTimestamp `json:"stamp"`
	Runs  []RunLifetime `json:"runs,omitempty"` // all runs on the node that haven't ended
}

// HeartbeatInterval is the time between two heartbeats of a node.
const HeartbeatInterval = 2 * time.Second

// RunLifetime is the age of a run's process in milliseconds; 0 means that the process hasn't
// started.
type RunLifetime struct {
	Run     string `json:"run" cbor:"1,keyasint"`
	LivedMS int64  `json:"lived_ms" cbor:"2,keyasint,omitempty"`
	// EndMS is the deadline that the node's guard (the process that ends runs even without berthd) enforces, in
	// milliseconds of the node's boot clock; 0: none. If the node becomes silent, the leader ends the run at a deadline
	// only if the node has confirmed the deadline in this field.
	EndMS int64 `json:"end_ms,omitempty" cbor:"3,keyasint,omitempty"`
	// Unused has the parts of LivedMS in which GPUs of the run were broken or idle, and the start-up before LivedMS.
	Unused UnusedTime `json:"unused,omitzero" cbor:"4,keyasint,omitzero"`
	// PulledMiB is the progress of the largest pull of an image for which the run has waited.
	PulledMiB int64 `json:"pulled_mib,omitempty" cbor:"30,keyasint,omitempty"`
	// Restarts is LocalRestarts.Count. It's set only in Report.Lifetimes.
	Restarts int `json:"restarts,omitempty" cbor:"850,keyasint,omitempty" max:"capacity"`
}

// Validate checks the number of runs and the length of all ids. The boot id needs a limit because it is written to the
// Raft log each time that the leader extends a run's paid time.
func (b *Heartbeat) Validate() error {
	err := cmp.Or(
		validateText("stamp.boot_id", b.Stamp.BootID, MaxNodeID),
		validateCount("runs", len(b.Runs), MaxNodeRuns),
		ValidateRange("stamp.boottime_ms", b.Stamp.BoottimeMS, 0, maxNodeCapacity),
	)
	for i := range b.Runs {
		err = cmp.Or(err, validateText("runs", b.Runs[i].Run, MaxNodeID))
	}
	return err
}
