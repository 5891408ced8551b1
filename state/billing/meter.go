package billing

import (
	"time"

	"berth/model"
)

// Meter counts the time and the money of an active run, from the log entry that places the run to the entry that ends the
// run. All times are milliseconds of the run's lifetime, which begins after the free first part of the start-up and
// doesn't contain the time in which a GPU of the run was broken.
//
// The time up to ChargedMS is paid, the time from there to GrantedMS is reserved in the budgets. A grant extends
// GrantedMS. Only reserved time is ever charged, so only a grant raises the sum of spent and reserved money. The node
// gets the granted time as a lease. If the lease is a deadline, the guard (a process on the node) stops the run at its
// end.
type Meter struct {
	Run                  string           `cbor:"1,keyasint"`
	Instance             string           `cbor:"2,keyasint,omitempty"`
	Workspace            string           `cbor:"3,keyasint"`
	User                 string           `cbor:"4,keyasint"`
	Project              string           `cbor:"5,keyasint,omitempty"`
	Kind                 model.RunKind    `cbor:"6,keyasint"`
	GPUType              string           `cbor:"7,keyasint,omitempty"`
	GPUMilli             int64            `cbor:"8,keyasint,omitempty"` // sum of all GPUs
	Node                 string           `cbor:"9,keyasint,omitempty"`
	Rate                 int64            `cbor:"10,keyasint,omitempty"`  // micro-USD an hour
	FailoverMS           int64            `cbor:"11,keyasint,omitempty"`  // no grant exceeds FailoverMS + GraceMS; 0: off
	GraceMS              int64            `cbor:"620,keyasint,omitempty"` // longest stop grace that the run has had
	MaxDurationMS        int64            `cbor:"12,keyasint,omitempty"`  // with the charged start-up; 0: unlimited
	Lease                model.Lease      `cbor:"13,keyasint"`
	ChargedMS            int64            `cbor:"14,keyasint,omitempty"`
	GrantedMS            int64            `cbor:"15,keyasint,omitempty"`
	Reservations         []ReservedPeriod `cbor:"16,keyasint,omitempty"` // from ChargedMS to GrantedMS
	OpenEntry            OpenEntry        `cbor:"17,keyasint,omitzero"`
	DenialCode           model.Code       `cbor:"18,keyasint,omitempty"` // why the latest renewal was denied
	DenialMessage        string           `cbor:"19,keyasint,omitempty"`
	LeaseIndex           uint64           `cbor:"20,keyasint"`           // log index of the latest change that the node must learn
	DeadlineConfirmed    bool             `cbor:"21,keyasint,omitempty"` // the node's guard enforces the end of the lease
	MayHaveLaterDeadline bool             `cbor:"22,keyasint,omitempty"` // the guard may enforce a later end, granted by a log entry that a restore has removed
	AgeAtAdoptionMS      int64            `cbor:"23,keyasint,omitempty"` // age of the process when the run adopted the container; not part of the lifetime
	Gang                 string           `cbor:"24,keyasint,omitempty"`
	Steps                []Step           `cbor:"25,keyasint,omitempty"` // unfinished paid calls of a program outside of berth, oldest first
	StepCost             int64            `cbor:"26,keyasint,omitempty"` // sum of the reported costs of steps, in micro-USD
	// Unused has the times with idle or broken GPUs that the node has reported. ChargedIdleMS is the part of the idle
	// time that the ledger has.
	Unused        model.UnusedTime `cbor:"27,keyasint,omitzero"`
	ChargedIdleMS int64            `cbor:"28,keyasint,omitempty"`
	BrokenReason  string           `cbor:"29,keyasint,omitempty"` // which GPU was broken last
	Array         string           `cbor:"180,keyasint,omitempty"`
	Commitment    Commitment       `cbor:"630,keyasint,omitzero"` // money set aside so that a job can finish
	// ReportedAtMS is the time of the log entry with the latest news about the lifetime, in ms since 1970; 0: there was none.
	ReportedAtMS int64 `cbor:"270,keyasint,omitempty"`
	// AssignedAt is when the run was placed. Snapshots have the time in the run only: see
	// SetAssignedTimes.
	AssignedAt time.Time `cbor:"-"`
	// otherRanksRate is the price per hour of the gang ranks that aren't placed yet. It is set only while the first
	// lease of a gang's rank is granted.
	otherRanksRate int64
}

// ReservedPeriod is a reserved part of a run's lifetime that belongs to one UTC day and one generation. (A new generation
// begins when a workspace without a spending limit gets one.) A period begins at the end of the period before.
type ReservedPeriod struct {
	Day        model.Day `cbor:"1,keyasint"`
	Generation uint64    `cbor:"2,keyasint,omitempty"`
	EndMS      int64     `cbor:"3,keyasint"`
}

// OpenEntry is the ledger entry of an active run's current day. Later charges still raise the
// amount, so the entry is in the run's meter and not yet in the table Ledger.
type OpenEntry struct {
	Day        model.Day `cbor:"1,keyasint"`
	Generation uint64    `cbor:"2,keyasint,omitempty"`
	Amount     int64     `cbor:"3,keyasint,omitempty"`
	MS         int64     `cbor:"4,keyasint,omitempty"`
	// Unused has the idle part of MS, and the broken time, which isn't part of MS.
	Unused model.UnusedTime `cbor:"5,keyasint,omitzero"`
}

// NewMeter returns the meter of a run that is about to be placed; inst is nil for an external
// run.
func NewMeter(run *model.Run, inst *model.Instance, q Quote) *Meter {
	m := &Meter{
		Run: run.ID, Instance: run.Instance, Workspace: run.Workspace, User: run.User, Kind: run.Kind, Gang: run.Group, Array: run.Array, Node: run.Node,
		GPUType: q.gpuTypes, GPUMilli: q.gpuMilli, Rate: q.Rate, otherRanksRate: q.OtherRanksRate, MaxDurationMS: run.Spec.MaxDuration * 1000,
		GraceMS: run.Spec.StopGrace * 1000,
	}
	if inst != nil {
		m.Project, m.FailoverMS = inst.Project, int64(inst.FailoverAfter)*1000
	}
	return m
}

// Spent returns the cost of the run so far, in micro-USD.
func (m *Meter) Spent() int64 { return m.Cost(0, m.ChargedMS) + m.StepCost }

// Reserved returns the reserved but uncharged money, in micro-USD.
func (m *Meter) Reserved() int64 {
	sum := m.Cost(m.ChargedMS, m.GrantedMS)
	for _, s := range m.Steps {
		sum += s.Reserved
	}
	return sum
}

// Cost returns the price of a part of the lifetime, in micro-USD.
func (m *Meter) Cost(from, to int64) int64 { return model.Cost(m.Rate, to) - model.Cost(m.Rate, from) }

// EstimateLifetime returns the lifetime in ms of a run whose process has worked between from and until: the charged time,
// plus the time after the latest report. The result doesn't exceed the granted time.
func (m *Meter) EstimateLifetime(from, until time.Time) int64 {
	return min(m.GrantedMS, m.ChargedMS+max(0, until.UnixMilli()-max(from.UnixMilli(), m.ReportedAtMS)))
}

// SetMaxDuration changes the max duration of an active run, in seconds. The lease stays as it is: its next renewal
// asks the budgets for the added time, or is denied again.
func (b *Books) SetMaxDuration(run string, seconds int64) {
	m := *Meters.Get(b.state, run)
	m.MaxDurationMS, m.DenialCode, m.DenialMessage = seconds*1000, "", ""
	if seconds > 0 {
		m.MaxDurationMS += m.Unused.StartupMS
	}
	b.extendCommitment(&m, m.MaxDurationMS-m.Commitment.EndMS)
	b.updateCommitment(&m, m.Commitment.StartedAtMS)
	Meters.Put(b.out, &m)
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

const msPerHour = int64(time.Hour / time.Millisecond)

const msPerDay = 24 * msPerHour
