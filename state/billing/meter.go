package billing

import (
	"time"

	"berth/model"
)

// Meter tracks the time and cost of a run from its placement until it ends.
//
// A run's lifetime is a counter of its billable milliseconds, like an odometer. It counts the time that the process
// has been running, plus any startup time beyond model.FreeStartupTime, minus any time on a broken GPU. ChargedMS,
// GrantedMS and ExtendedMS, and parameters named lifetime, are all readings of that counter.
//
//	0 ───────── ChargedMS ───────── GrantedMS ──────────▶ lifetime
//	  charged              reserved            not granted
//
// Time is paid for in advance:
//   - A grant moves GrantedMS forward and reserves the cost of that time in the budgets (lease.go).
//   - The lease tells the run's node when the granted time ends. Renewing the lease makes another grant.
//   - A charge moves ChargedMS forward when the node reports the time as used, which turns reserved money into spent
//     money (meter_charge.go). It never passes GrantedMS, so a node's report can't overspend a budget.
//
// Stored meters are immutable. To change one, modify a copy and pass that to Meters.Put.
type Meter struct {
	// The run, and who pays for it.
	Run       string        `cbor:"1,keyasint"`
	Kind      model.RunKind `cbor:"6,keyasint"`
	Instance  string        `cbor:"2,keyasint,omitempty"`
	Gang      string        `cbor:"24,keyasint,omitempty"` // the group of containers (ranks) that start together, if any
	Job       string        `cbor:"180,keyasint,omitempty"`
	Node      string        `cbor:"9,keyasint,omitempty"`
	Workspace string        `cbor:"3,keyasint"`
	User      string        `cbor:"4,keyasint"`
	Project   string        `cbor:"5,keyasint,omitempty"`

	// The price, set at placement. It only changes when a free resource gets a price (meter_reprice.go).
	GPUType        string `cbor:"7,keyasint,omitempty"`
	GPUMilli       int64  `cbor:"8,keyasint,omitempty"`  // total across all GPUs
	Rate           int64  `cbor:"10,keyasint,omitempty"` // micro-USD per hour
	otherRanksRate int64  // combined Rate of the gang's unplaced ranks; set only during the first grant

	// Priced lists the resources that Rate pays for: "cpu", "memory" and the UUIDs of GPUs. If it's empty although Rate
	// isn't 0, they weren't recorded.
	Priced []string `cbor:"1140,keyasint,omitempty" since:"2"`
	// EarlierRates holds the rates that applied before Rate, oldest first.
	EarlierRates []model.RatePeriod `cbor:"1141,keyasint,omitempty" since:"2"`
	// IsRepriced is set from when Rate rises until the lease is next renewed.
	IsRepriced bool `cbor:"1142,keyasint,omitempty" since:"2"`

	// Charged and reserved time.
	ChargedMS    int64            `cbor:"14,keyasint,omitempty"`
	GrantedMS    int64            `cbor:"15,keyasint,omitempty"`
	Reservations []ReservedPeriod `cbor:"16,keyasint,omitempty"` // the time from ChargedMS to GrantedMS, split by day
	OpenEntry    OpenEntry        `cbor:"17,keyasint,omitzero"`  // the charges that aren't in the Ledger table yet
	Commitment   Commitment       `cbor:"630,keyasint,omitzero"` // money set aside past GrantedMS so a job can finish

	// MaxDurationMS is the lifetime at which the run must stop, or 0 if there is no limit. It's the run's max duration
	// plus its charged startup time.
	MaxDurationMS int64 `cbor:"12,keyasint,omitempty"`
	// FailoverMS is how long the node can be out of contact before the run fails over, which means that it's restarted
	// on another node. It's 0 if the run never fails over. The old process must have stopped by then, so a lease lasts
	// at most FailoverMS + GraceMS.
	FailoverMS int64 `cbor:"11,keyasint,omitempty"`
	// GraceMS is the longest stop grace period (the time from SIGTERM to SIGKILL) that the run has had.
	GraceMS int64 `cbor:"620,keyasint,omitempty"`

	// Lease says how long the run can continue, on the node's clock. If a budget applies or the run can fail over, the
	// lease is a deadline: the guard, a watchdog process on the node, stops the run when the lease ends.
	Lease model.Lease `cbor:"13,keyasint"`
	// LeaseIndex is the log index of the last change to the lease that the node needs to see.
	LeaseIndex uint64 `cbor:"20,keyasint"`
	// DeadlineConfirmed is set once the guard is known to be enforcing Lease.End.
	DeadlineConfirmed bool `cbor:"21,keyasint,omitempty"`
	// MayHaveLaterDeadline is set while the guard may still have a deadline from before a restore or a shortened lease.
	MayHaveLaterDeadline bool `cbor:"22,keyasint,omitempty"`
	// ExtendedMS is the lifetime at which the lease ends, or 0 if the lease ends at GrantedMS. A lease can extend past
	// GrantedMS so that the run can outlast a long outage (lease_extension.go).
	ExtendedMS int64 `cbor:"850,keyasint,omitempty"`
	// DenialCode and DenialMessage say why the last renewal was denied.
	DenialCode    model.Code `cbor:"18,keyasint,omitempty"`
	DenialMessage string     `cbor:"19,keyasint,omitempty" text:"prose"`

	// Reference points for the times that the node reports.
	AssignedAt      time.Time `cbor:"-"`                      // placement time, restored by SetAssignedTimes
	ReportedAtMS    int64     `cbor:"270,keyasint,omitempty"` // Unix time of the last report that added time, if any
	StartedAtMS     int64     `cbor:"851,keyasint,omitempty"` // Unix time of lifetime 0, as of the last reservation
	AgeAtAdoptionMS int64     `cbor:"23,keyasint,omitempty"`  // unbilled age of a process that the run took over

	// Idle, broken and startup time (meter_unused_time.go).
	Unused        model.UnusedTime `cbor:"27,keyasint,omitzero"`               // as reported by the node
	ChargedIdleMS int64            `cbor:"28,keyasint,omitempty"`              // the part of Unused.IdleMS that's in the ledger
	BrokenReason  string           `cbor:"29,keyasint,omitempty" text:"prose"` // describes the last GPU failure

	// Paid calls made by an external run, which is work that runs outside the cluster (meter_steps.go).
	Steps    []Step `cbor:"25,keyasint,omitempty"` // unfinished steps, oldest first
	StepCost int64  `cbor:"26,keyasint,omitempty"` // total reported cost, in micro-USD
}

// ReservedPeriod is a stretch of reserved time that counts toward the budgets of one UTC day. It starts where the
// previous period ends, or at Meter.ChargedMS. Generation identifies the workspace's spending limit at the time of the
// reservation (budget.go).
type ReservedPeriod struct {
	Day        model.Day `cbor:"1,keyasint"`
	Generation uint64    `cbor:"2,keyasint,omitempty"`
	EndMS      int64     `cbor:"3,keyasint"`
}

// OpenEntry is an active run's ledger entry for the current day. It stays in the meter while charges still add to it,
// and then moves to the Ledger table.
type OpenEntry struct {
	Day        model.Day `cbor:"1,keyasint"`
	Generation uint64    `cbor:"2,keyasint,omitempty"`
	Amount     int64     `cbor:"3,keyasint,omitempty"` // micro-USD
	MS         int64     `cbor:"4,keyasint,omitempty"`
	// Unused holds the time in which the GPUs were idle or broken. MS includes the idle time, but not the broken time.
	Unused model.UnusedTime `cbor:"5,keyasint,omitzero"`
	// Period says which of the meter's rates the entry is for (see Meter.periodAt).
	Period int `cbor:"6,keyasint,omitempty" since:"2"`
}

// NewMeter returns the meter for a run that's about to be placed. inst is nil for an external run.
func NewMeter(run *model.Run, inst *model.Instance, q Quote) *Meter {
	m := &Meter{
		Run:            run.ID,
		Kind:           run.Kind,
		Instance:       run.Instance,
		Gang:           run.Group,
		Job:            run.JobID(),
		Node:           run.Node,
		Workspace:      run.Workspace,
		User:           run.User,
		GPUType:        q.gpuTypes,
		GPUMilli:       q.gpuMilli,
		Rate:           q.Rate,
		otherRanksRate: q.OtherRanksRate,
		MaxDurationMS:  run.Spec.MaxDuration * 1000,
		GraceMS:        run.Spec.StopGrace * 1000,
	}

	if inst != nil {
		m.Project = inst.Project

		// By default, a gang (a job whose containers, or ranks, run together) fails over, so that the ranks on healthy
		// nodes don't wait for a lost node. That's pointless if all its ranks are on the same node.
		needlessFailover := inst.HasDefaultFailover && q.IsGangOnOneNode
		if !needlessFailover {
			m.FailoverMS = int64(inst.FailoverAfter) * 1000
		}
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

// Cost returns the cost of the time between two lifetime readings, in micro-USD. For each rate, it subtracts two
// rounded totals, so the costs of consecutive intervals add up exactly.
func (m *Meter) Cost(from, to int64) (cost int64) {
	for _, p := range m.EarlierRates {
		if end := min(to, p.EndMS); from < end {
			cost += model.Cost(p.Rate, end) - model.Cost(p.Rate, from)
			from = end
		}
	}
	return cost + model.Cost(m.Rate, to) - model.Cost(m.Rate, from)
}

// EstimateLifetime estimates the lifetime of a run whose process ran between from and until. The result is the charged
// time plus the time since the node's last report, capped at the granted time.
func (m *Meter) EstimateLifetime(from, until time.Time) int64 {
	unreportedSince := max(from.UnixMilli(), m.ReportedAtMS)
	unreportedMS := max(0, until.UnixMilli()-unreportedSince)
	return min(m.GrantedMS, m.ChargedMS+unreportedMS)
}

// SetMaxDuration changes the max duration of an active run, in seconds, where 0 means no limit. It doesn't change the
// lease. It clears the last denial, because the next renewal will ask the budgets again.
func (b *Books) SetMaxDuration(run string, seconds int64) {
	m := *Meters.Get(b.state, run)
	m.DenialCode = ""
	m.DenialMessage = ""

	m.MaxDurationMS = seconds * 1000
	if seconds > 0 {
		m.MaxDurationMS += m.Unused.StartupMS
	}

	// Adjust the money that's set aside for a job to finish.
	if addedMS := m.MaxDurationMS - m.Commitment.EndMS; addedMS > 0 {
		b.extendCommitment(&m, addedMS)
	}
	b.updateCommitment(&m, m.Commitment.StartedAtMS) // trims the commitment if the new limit is shorter
	Meters.Put(b.out, &m)
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

const msPerHour = int64(time.Hour / time.Millisecond)

const msPerDay = 24 * msPerHour
