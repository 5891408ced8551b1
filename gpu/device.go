package gpu

import (
	"slices"
	"time"

	"berth/internal/message"
)

// Device is a GPU as recorded in the cluster state, or a MIG slice, which is a hardware partition of a GPU. It combines
// what the node reports about the hardware and its health with what the cluster has decided, such as which runs hold
// the device. A run is one execution of a container.
type Device struct {
	Info         `cbor:"1,keyasint"`
	Node         string `json:"node" cbor:"2,keyasint" doc:"node ID"`
	State        State  `json:"state" cbor:"3,keyasint" doc:"device state; free means available for runs"`
	Health       Health `json:"health" cbor:"4,keyasint"`
	Reason       string `json:"reason,omitempty" cbor:"5,keyasint,omitempty" doc:"why the GPU is unschedulable"`
	message.Text `cbor:"6,keyasint,omitzero"`
	Since        time.Time `json:"since" cbor:"7,keyasint" doc:"when the state or health last changed"`
	Missing      bool      `json:"missing,omitempty" cbor:"8,keyasint,omitempty" doc:"whether the device is missing from its node's latest inventory"`
	Blocked      string    `json:"blocked_by,omitempty" cbor:"9,keyasint,omitempty" doc:"ID of the quarantined container using the device"`
	Holders      []Holder  `json:"holders" cbor:"10,keyasint" doc:"runs using all or part of the GPU"`

	// ListedAtBoot is the node's boot ID at the time the node last listed the device.
	ListedAtBoot string `json:"-" cbor:"11,keyasint,omitempty"`
	// LeftHost reports that since the node booted, its driver has listed other devices but not this one.
	// The device may have been moved to another machine.
	LeftHost bool `json:"left_host,omitempty" cbor:"12,keyasint,omitempty" doc:"whether the device has been missing since its node booted, so it may have been removed"`
	// ReplacedBy is the UUID of the GPU that was found at this device's PCI address when the node booted.
	// A replaced device is deleted as soon as no run holds it.
	ReplacedBy string `json:"replaced_by,omitempty" cbor:"18,keyasint,omitempty" doc:"UUID of the GPU that replaced this one at the same PCI address"`

	// Cleared is the Raft log position of the latest "berth admin device clear" command. The node clears the
	// device's faults when it sees this value change.
	Cleared Epoch `json:"-" cbor:"13,keyasint,omitzero"`
	// Severity is the severity of the fault that Reason and Text describe.
	Severity Severity `json:"severity,omitempty" cbor:"14,keyasint,omitempty"`
	// FaultySince is when the device became faulty, or zero if it's healthy.
	FaultySince time.Time `json:"faulty_since,omitzero" cbor:"15,keyasint,omitzero"`
	Repair      Repair    `json:"repair,omitempty" cbor:"26,keyasint,omitempty" doc:"least disruptive action that fixes the fault, if known"`
	CanClear    bool      `json:"can_clear,omitempty" cbor:"480,keyasint,omitempty" doc:"whether berth admin device clear can clear the fault"`
	Notices     []Notice  `json:"notices,omitempty" cbor:"27,keyasint,omitempty" doc:"warnings that don't affect scheduling"`
	Tolerated   []string  `json:"tolerated,omitempty" cbor:"490,keyasint,omitempty" doc:"names of up to 8 host processes allowed to use the GPU alongside runs"`

	// RepairOrder is the latest request to repair the GPU, along with its progress, or nil if there hasn't been one.
	RepairOrder *RepairOrder `json:"repair_order,omitempty" cbor:"460,keyasint,omitempty" doc:"most recent repair, if any"`
	// EvictedAt is when a run was last moved off the device because of a fault or an automated drain.
	EvictedAt time.Time `json:"-" cbor:"16,keyasint,omitzero"`
	// Suspensions counts how many times the device has been suspended (see RunsFailSince) since a run last worked
	// on it.
	Suspensions int `json:"-" cbor:"401,keyasint,omitempty"`

	// TestOrder is the latest request for a health check. It's cleared when the device passes.
	TestOrder TestOrder `json:"-" cbor:"400,keyasint,omitzero"`
	// HealthCheck is the result of the latest health check, or nil if there hasn't been one.
	HealthCheck *HealthCheck `json:"health_check,omitempty" cbor:"23,keyasint,omitempty"`

	// RunFailures lists the latest runs that failed soon after starting.
	RunFailures RunFailures `json:"-" cbor:"24,keyasint,omitempty"`
	// RunsFailSince is when those failures caused the device to be suspended, which means that it takes no new runs.
	// It's zero if the device isn't suspended.
	RunsFailSince time.Time `json:"runs_fail_since,omitzero" cbor:"25,keyasint,omitzero" doc:"when the GPU was marked unschedulable after repeated run failures that didn't occur on other GPUs"`

	// Unaccepted is set on a worker node's new or changed device until a cluster admin accepts the hardware.
	Unaccepted bool `json:"unaccepted,omitempty" cbor:"50,keyasint,omitempty" doc:"whether the GPU is new or changed, and unschedulable until a cluster admin accepts the node's hardware"`
	// Drains lists the requests from operators and tools to keep runs off the device.
	// A MIG slice inherits its GPU's drains.
	Drains []Drain `json:"drains,omitempty" cbor:"450,keyasint,omitempty" doc:"active drains on the GPU"`

	// Name, Reservation and ReservedFrom aren't stored. The API fills them in for its responses.
	Name         string    `json:"name" cbor:"-" doc:"NODE/INDEX, e.g. gpu-1/3 (gpu-1/3:0 for a MIG slice), or the UUID if another GPU now has that index"`
	Reservation  string    `json:"reservation,omitempty" cbor:"-" doc:"name of the GPU's current or next reservation"`
	ReservedFrom time.Time `json:"reserved_from,omitzero" cbor:"-" doc:"start time of the GPU's current or next reservation"`
}

// MaxTolerated is the maximum length of Device.Tolerated.
const MaxTolerated = 8

// Holder is a run (one execution of a container) that holds a device or a fraction of it. The run holds the device
// until the node reports its release, the node reboots, or an operator confirms that the node is off (fencing).
type Holder struct {
	Run            string `json:"run" cbor:"1,keyasint"`
	Milli          int    `json:"milli" cbor:"2,keyasint" doc:"GPU fraction in thousandths"`
	Epoch          Epoch  `json:"-" cbor:"3,keyasint"` // position of the log entry that placed the run
	Releasing      bool   `json:"releasing,omitempty" cbor:"4,keyasint,omitempty" doc:"whether the run has finished but the node hasn't released the device yet"`
	Stuck          bool   `json:"stuck,omitempty" cbor:"5,keyasint,omitempty" doc:"whether the node is unable to release the device"`
	message.Text   `cbor:"6,keyasint,omitzero"`
	IsOverFraction bool `json:"over_fraction,omitempty" cbor:"7,keyasint,omitempty" doc:"whether the run is using more memory than its GPU fraction allows, which blocks new runs on the device"`
}

// Epoch is a position in the Raft log, such as the entry that placed a run. Raft indexes may start over when the
// cluster is restored from a backup, so each restore increments Incarnation.
type Epoch struct {
	Incarnation uint64 `json:"incarnation" cbor:"1,keyasint"`
	Index       uint64 `json:"index" cbor:"2,keyasint" doc:"Raft log index"`
}

// Less reports whether e came before o.
func (e Epoch) Less(o Epoch) bool {
	if e.Incarnation != o.Incarnation {
		return e.Incarnation < o.Incarnation
	}
	return e.Index < o.Index
}

// State says whether a device is in use. A device goes from Free to Held to Releasing, and from there to Free, Stuck
// or Unavailable.
type State string

// The states of a device.
const (
	Free        State = "free"
	Reserved    State = "reserved" // free, but in an active reservation; appears only in API responses
	Held        State = "held"
	Releasing   State = "releasing"
	Stuck       State = "stuck"
	Unavailable State = "unavailable" // not held, but no run can start on it; Device.Problem says why
)

// Health is the health of a device as reported by its node.
type Health string

// The health values of a device.
const (
	Healthy   Health = "healthy"
	Unhealthy Health = "unhealthy"
)

// HeldMilli returns how much of the device its holders hold in total, in thousandths.
func (d *Device) HeldMilli() int {
	sum := 0
	for _, h := range d.Holders {
		sum += h.Milli
	}
	return sum
}

// IsOverused reports whether any holder is using more memory than its fraction of the device allows.
func (d *Device) IsOverused() bool {
	return slices.ContainsFunc(d.Holders, func(h Holder) bool { return h.IsOverFraction })
}

// DeriveState computes the device's state from its holders. A device without holders is Free unless it has a Problem.
// Stuck takes precedence over Releasing, and Releasing over Held.
func (d *Device) DeriveState() State {
	if len(d.Holders) == 0 && d.Problem() != (Fault{}) {
		return Unavailable
	}

	state := Free
	if len(d.Holders) > 0 {
		state = Held
	}
	for _, h := range d.Holders {
		if h.Stuck {
			return Stuck
		}
		if h.Releasing {
			state = Releasing
		}
	}
	return state
}

// MilliPerDevice is a whole device, in thousandths. The GPU fractions on one device add up to at most this.
const MilliPerDevice = 1000
