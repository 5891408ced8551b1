package billing

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
)

// A run pays for its lifetime, which is its billable time in ms (see Meter). A node also reports three kinds of time in
// which a run holds GPUs without using them (model.UnusedTime):
//   - Broken time, when a GPU isn't working, or the container is frozen because the node's disk is full. It's free, so
//     it isn't part of the lifetime.
//   - Idle time, when the workload isn't using the GPUs. It's charged like any other time, but shown separately.
//   - Startup time, before the process starts. It's free up to model.FreeStartupTime. The rest, the "charged startup
//     time" (StartupMS), is part of the lifetime.

// maxClockError is how far the cluster's clock is allowed to lag behind a node's.
const maxClockError = 24 * time.Hour

// ClampTimes limits the times that a node reports for a run to plausible values, and computes the run's lifetime from
// them: the charged startup time, plus the age of the process (ageMS), minus the broken time. All times are in ms.
//
// The lifetime is capped at the time since placement plus maxClockError. Otherwise a single wrong number could reserve
// money for years.
func (m *Meter) ClampTimes(
	ageMS int64,
	unused model.UnusedTime,
	at time.Time,
) (lifetime int64, clamped model.UnusedTime) {
	longestMS := (at.Sub(m.AssignedAt) + maxClockError).Milliseconds()

	// A run can adopt a container that's already running. The time before the adoption doesn't count.
	// AgeAtAdoptionMS is 0 for a run that started its own container.
	age := max(ageMS, m.AgeAtAdoptionMS) - m.AgeAtAdoptionMS
	age = min(age, longestMS)

	// Count the lifetime of the process first. Idle time is part of that.
	clamped.BrokenMS = max(0, min(unused.BrokenMS, age))
	lifetime = age - clamped.BrokenMS
	clamped.IdleMS = max(0, min(unused.IdleMS, lifetime))

	// A node's agent forgets the startup time when it restarts, so never go below what it reported earlier.
	clamped.StartupMS = m.Unused.StartupMS
	if m.AgeAtAdoptionMS == 0 { // an adopted container had no startup to pay for
		clamped.StartupMS = max(clamped.StartupMS, min(unused.StartupMS, longestMS))
	}

	// The run's lifetime also includes the startup.
	return min(lifetime+clamped.StartupMS, longestMS), clamped
}

// setStartup raises the run's charged startup time to ms. It raises MaxDurationMS by the same amount, so that the
// process can still run for its whole max duration.
func (m *Meter) setStartup(ms int64) {
	added := max(0, ms-m.Unused.StartupMS)
	m.Unused.StartupMS += added
	if m.MaxDurationMS > 0 {
		m.MaxDurationMS += added
	}
}

// UnusedTime returns the part of the run's unused time that has been recorded in the ledger.
func (m *Meter) UnusedTime() model.UnusedTime {
	return model.UnusedTime{
		BrokenMS:  m.Unused.BrokenMS,
		IdleMS:    m.ChargedIdleMS,
		StartupMS: min(m.Unused.StartupMS, m.ChargedMS),
	}
}

// ExplainBrokenTime describes the fault behind the run's broken time, or returns "" if there was none.
func (m *Meter) ExplainBrokenTime() string {
	if m.Unused.BrokenMS == 0 {
		return ""
	}
	return cmp.Or(m.BrokenReason, "the node's disk was full, or a GPU failed")
}

// chargeTimes charges a run up to lifetime, and adds any new unused time to the ledger.
func (b *Books) chargeTimes(m *Meter, lifetime int64, unused model.UnusedTime) {
	if m.isBehind(lifetime, unused) { // the report has time that the meter hasn't counted yet
		m.ReportedAtMS = b.at.UnixMilli()
	}

	m.Unused.IdleMS = max(m.Unused.IdleMS, unused.IdleMS)

	// Charged startup time makes the run longer, so a job needs that much more money set aside to finish.
	b.extendCommitment(m, unused.StartupMS-m.Unused.StartupMS)
	m.setStartup(unused.StartupMS)

	b.chargeLifetime(m, lifetime)
	b.addBroken(m, unused.BrokenMS)
}

// addIdle is called when a run is charged for ms milliseconds, and records how much of that time was idle. The node
// reports only the total idle time, so any that isn't recorded yet is attributed to this charge.
func (b *Books) addIdle(m *Meter, ms int64) {
	idle := min(m.Unused.IdleMS-m.ChargedIdleMS, ms)
	if idle == 0 {
		return
	}

	a := b.openAccount(m.Workspace)
	totalIdle := m.ChargedIdleMS + idle
	a.IdleGPUMS += GPUTime(totalIdle, m.GPUMilli) - GPUTime(m.ChargedIdleMS, m.GPUMilli)
	period := m.OpenEntry.Period
	rate := m.rateOf(period)
	a.IdleSpent += model.Cost(rate, totalIdle) - model.Cost(rate, m.ChargedIdleMS)
	if period < len(m.EarlierRates) {
		m.EarlierRates = slices.Clone(m.EarlierRates)
		m.EarlierRates[period].IdleMS += idle
	}

	m.ChargedIdleMS = totalIdle
	m.OpenEntry.Unused.IdleMS += idle
}

// addBroken adds a run's new broken time to the ledger, day by day. It assumes that the new time ended just now.
// brokenMS is the run's total broken time.
func (b *Books) addBroken(m *Meter, brokenMS int64) {
	added := brokenMS - m.Unused.BrokenMS
	if added <= 0 {
		return
	}

	m.Unused.BrokenMS = brokenMS

	// Split the new time at midnight, because each ledger entry covers a single day. OpenEntry is the current entry.
	// from and end are offsets into the new time.
	broken := span{to: added, startedAtMS: b.at.UnixMilli() - added}
	for from := int64(0); from < added; {
		day, end := broken.segment(from)
		if day > m.OpenEntry.Day {
			b.switchEntry(m, day, b.budgetScope(m.Workspace, m.User).generation())
		}
		m.OpenEntry.Unused.BrokenMS += end - from
		from = end
	}

	// Money that was reserved on an earlier day now pays for the time after the repair, so move it to today.
	if len(m.Reservations) > 0 && m.Reservations[0].Day < m.OpenEntry.Day {
		b.reserveAgain(m)
	}
}

// isPostponed reports whether the run's lease should be extended even if the budgets can't pay for more time.
//
// While a GPU is broken, the lease (the node's deadline for the run) draws nearer, but the run uses none of the time
// that it has paid for. The run counts as postponed once that time outlasts the lease by the shortest possible renewal.
func (m *Meter) isPostponed(heartbeat model.BootTimestamp, lifetime int64) bool {
	if m.Unused.BrokenMS <= 0 {
		return false
	}
	paidUntilMS := m.leaseEndMS(heartbeat, lifetime) // on the node's boot clock
	return paidUntilMS >= m.Lease.End.BoottimeMS+m.MinGrantMS()
}

// SetBrokenReason records which of an active run's GPUs is broken.
func (b *Books) SetBrokenReason(run, reason string) {
	old := Meters.Get(b.state, run)
	if old == nil || old.BrokenReason == reason {
		return
	}

	m := *old
	m.BrokenReason = reason
	Meters.Put(b.out, &m)
}
