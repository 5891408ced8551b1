package gpu

import (
	"slices"
	"time"

	"berth/internal/message"
)

// Device is a device in the state of the cluster.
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
	// ListedAtBoot is the boot id of the node when the node listed the device last.
	ListedAtBoot string `json:"-" cbor:"11,keyasint,omitempty"`
	// LeftHost reports that the driver of the node lists other devices after a boot, but not this
	// one: the device may be in another host.
	LeftHost bool `json:"left_host,omitempty" cbor:"12,keyasint,omitempty" doc:"whether the device has been missing since its node booted, so it may have been removed"`
	// ReplacedBy is the UUID of the GPU that was found at the PCI address of this device when the host booted.
	// The device is deleted when no run holds the device any more.
	ReplacedBy string `json:"replaced_by,omitempty" cbor:"18,keyasint,omitempty" doc:"UUID of the GPU that replaced this one at the same PCI address"`
	// Cleared is the position in the Raft log of the latest "berth admin device clear", with which an operator ends the
	// faults of the device.
	Cleared Epoch `json:"-" cbor:"13,keyasint,omitzero"`
	// Severity belongs to the fault that Reason and Message describe. FaultySince is the time since which the device
	// has faults; zero: the device is healthy.
	Severity    Severity  `json:"severity,omitempty" cbor:"14,keyasint,omitempty"`
	FaultySince time.Time `json:"faulty_since,omitzero" cbor:"15,keyasint,omitzero"`
	Repair      Repair    `json:"repair,omitempty" cbor:"26,keyasint,omitempty" doc:"least disruptive action that fixes the fault, if known"`
	CanClear    bool      `json:"can_clear,omitempty" cbor:"480,keyasint,omitempty" doc:"whether berth admin device clear can clear the fault"`
	Notices     []Notice  `json:"notices,omitempty" cbor:"27,keyasint,omitempty" doc:"warnings that don't affect scheduling"`
	Tolerated   []string  `json:"tolerated,omitempty" cbor:"490,keyasint,omitempty" doc:"names of up to 8 host processes allowed to use the GPU alongside runs"`
	// RepairOrder is the latest repair of the GPU. WithRepairDrains derives from it the drains that the repair needs.
	RepairOrder *RepairOrder `json:"repair_order,omitempty" cbor:"460,keyasint,omitempty" doc:"most recent repair, if any"`
	// EvictedAt is the time at which a run was last moved off the device, because of a fault or because a program (not a
	// person) has drained the device.
	EvictedAt time.Time `json:"-" cbor:"16,keyasint,omitzero"`
	// Suspensions counts how often RunsFailSince was set since a run has worked on the device.
	Suspensions int `json:"-" cbor:"401,keyasint,omitempty"`
	// TestOrder is the latest order to test the device, until the device has passed the test.
	TestOrder TestOrder `json:"-" cbor:"400,keyasint,omitzero"`
	// HealthCheck is the result of the latest test; nil: there is none.
	HealthCheck *HealthCheck `json:"health_check,omitempty" cbor:"23,keyasint,omitempty"`
	// RunFailures has the latest runs that failed soon after their start. RunsFailSince is the time from which the device
	// gets no new runs because of such failures; zero: it gets runs.
	RunFailures   RunFailures `json:"-" cbor:"24,keyasint,omitempty"`
	RunsFailSince time.Time   `json:"runs_fail_since,omitzero" cbor:"25,keyasint,omitzero" doc:"when the GPU was marked unschedulable after repeated run failures that didn't occur on other GPUs"`
	// Unaccepted is set for a new or changed device of a worker, until a cluster admin accepts the hardware.
	Unaccepted bool `json:"unaccepted,omitempty" cbor:"50,keyasint,omitempty" doc:"whether the GPU is new or changed, and unschedulable until a cluster admin accepts the node's hardware"`
	// Drains has the orders of operators and programs to keep runs off the device. A MIG slice has the drains of its GPU.
	Drains []Drain `json:"drains,omitempty" cbor:"450,keyasint,omitempty" doc:"active drains on the GPU"`
	// The API fills Name, Reservation and ReservedFrom in answers.
	Name         string    `json:"name" cbor:"-" doc:"NODE/INDEX, e.g. gpu-1/3 (gpu-1/3:0 for a MIG slice), or the UUID if another GPU now has that index"`
	Reservation  string    `json:"reservation,omitempty" cbor:"-" doc:"name of the GPU's current or next reservation"`
	ReservedFrom time.Time `json:"reserved_from,omitzero" cbor:"-" doc:"start time of the GPU's current or next reservation"`
}

// MaxTolerated limits Device.Tolerated.
const MaxTolerated = 8

// Holder is a run (one execution of a container) that has a device, or a GPU fraction of the device. The run holds the
// device until the node reports the release, the host reboots, or an operator confirms that the host is off (fencing).
type Holder struct {
	Run            string `json:"run" cbor:"1,keyasint"`
	Milli          int    `json:"milli" cbor:"2,keyasint" doc:"GPU fraction in thousandths"`
	Epoch          Epoch  `json:"-" cbor:"3,keyasint"`
	Releasing      bool   `json:"releasing,omitempty" cbor:"4,keyasint,omitempty" doc:"whether the run has finished but the node hasn't released the device yet"`
	Stuck          bool   `json:"stuck,omitempty" cbor:"5,keyasint,omitempty" doc:"whether the node is unable to release the device"`
	message.Text   `cbor:"6,keyasint,omitzero"`
	IsOverFraction bool `json:"over_fraction,omitempty" cbor:"7,keyasint,omitempty" doc:"whether the run is using more memory than its GPU fraction allows, which blocks new runs on the device"`
}

// Epoch is a position in the Raft log, such as that of the entry that placed a run. Incarnation increases with each
// restore of the cluster from a backup, because Raft indexes may start again after a restore.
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

// State is the state of a device: free → held → releasing → free, stuck or
// unavailable.
type State string

// The states of a device.
const (
	Free        State = "free"
	Reserved    State = "reserved" // free, but in an active reservation; only answers of the API have this state
	Held        State = "held"
	Releasing   State = "releasing"
	Stuck       State = "stuck"
	Unavailable State = "unavailable" // no run holds the device, and Problem returns why no run can start there
)

// Health is the health of a device as reported by its node.
type Health string

// The health values of a device.
const (
	Healthy   Health = "healthy"
	Unhealthy Health = "unhealthy"
)

// HeldMilli returns the thousandths that all holders have together.
func (d *Device) HeldMilli() int {
	sum := 0
	for _, h := range d.Holders {
		sum += h.Milli
	}
	return sum
}

// IsOverused reports whether a holder uses more memory than its share.
func (d *Device) IsOverused() bool {
	return slices.ContainsFunc(d.Holders, func(h Holder) bool { return h.IsOverFraction })
}

// DeriveState returns the state that follows from the holders and, without holders,
// from Problem. Stuck takes precedence over releasing, and releasing over held.
func (d *Device) DeriveState() State {
	if len(d.Holders) == 0 && d.Problem() != (Fault{}) {
		return Unavailable
	}

	state := Free
	for _, h := range d.Holders {
		switch {
		case h.Stuck:
			return Stuck
		case h.Releasing:
			state = Releasing
		case state == Free:
			state = Held
		}
	}
	return state
}

// MilliPerDevice is a whole device, in thousandths. The GPU fractions on one device add up to at most this.
const MilliPerDevice = 1000
