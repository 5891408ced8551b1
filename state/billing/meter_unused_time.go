package billing

import (
	"cmp"
	"time"

	"berth/model"
)

// A node reports three times in which a run holds GPUs without using them (model.UnusedTime):
//   - broken: a GPU doesn't work. This time is free, and isn't part of the lifetime, the time that a run pays for.
//   - idle: the program doesn't use the GPUs. This time is charged, and only shown separately.
//   - start-up: the time before the process starts, beyond model.FreeStartupTime. This time is charged.

// maxClockError is how far the cluster's clock may lag behind the clock of a node.
const maxClockError = 24 * time.Hour

// ClampTimes checks the times that a node reports for a run, all in ms. It returns the lifetime, which is the charged
// start-up plus the age of the process without the time in which a GPU was broken, and the unused time. The sum is at most
// the time since the placement plus maxClockError: without this limit, one wrong number would reserve money for years.
func (m *Meter) ClampTimes(ageMS int64, unused model.UnusedTime, at time.Time) (lifetime int64, clamped model.UnusedTime) {
	longest := at.Sub(m.AssignedAt) + maxClockError
	// If the run has taken over (adopted) a running container, the time before that doesn't count.
	age := min(max(ageMS, m.AgeAtAdoptionMS)-m.AgeAtAdoptionMS, longest.Milliseconds())
	clamped.BrokenMS = min(max(unused.BrokenMS, 0), max(age, 0))
	lifetime = age - clamped.BrokenMS
	clamped.IdleMS = min(max(unused.IdleMS, 0), max(lifetime, 0))
	clamped.StartupMS = m.Unused.StartupMS // an agent forgets the time at its restart
	if m.AgeAtAdoptionMS == 0 {
		clamped.StartupMS = max(clamped.StartupMS, min(unused.StartupMS, longest.Milliseconds()))
	}
	return min(lifetime+clamped.StartupMS, longest.Milliseconds()), clamped
}

// setStartup raises the charged start-up of a run. The process still gets its whole max duration.
func (m *Meter) setStartup(ms int64) {
	added := max(0, ms-m.Unused.StartupMS)
	m.Unused.StartupMS += added
	if m.MaxDurationMS > 0 {
		m.MaxDurationMS += added
	}
}

// UnusedTime returns the unused time that the ledger has of a run.
func (m *Meter) UnusedTime() model.UnusedTime {
	return model.UnusedTime{
		BrokenMS:  m.Unused.BrokenMS,
		IdleMS:    m.ChargedIdleMS,
		StartupMS: min(m.Unused.StartupMS, m.ChargedMS),
	}
}

// ExplainBrokenTime returns which GPU of the run was broken; empty: all GPUs have worked.
func (m *Meter) ExplainBrokenTime() string {
	if m.Unused.BrokenMS == 0 {
		return ""
	}
	return cmp.Or(m.BrokenReason, "a GPU failed")
}

// chargeTimes charges a run for a lifetime, and adds the unused time that is new to the ledger.
func (b *Books) chargeTimes(m *Meter, lifetime int64, unused model.UnusedTime) {
	if m.isBehind(lifetime, unused) {
		m.ReportedAtMS = b.at.UnixMilli()
	}
	m.Unused.IdleMS = max(m.Unused.IdleMS, unused.IdleMS)
	b.extendCommitment(m, unused.StartupMS-m.Unused.StartupMS)
	m.setStartup(unused.StartupMS)
	b.chargeLifetime(m, lifetime)
	b.addBroken(m, unused.BrokenMS)
}

// addIdle adds the idle part of the next charged ms to the ledger. The idle time that a node has reported
// belongs to the earliest time that isn't charged yet.
func (b *Books) addIdle(m *Meter, ms int64) {
	idle := min(m.Unused.IdleMS-m.ChargedIdleMS, ms)
	if idle == 0 {
		return
	}
	a := b.openAccount(m.Workspace)
	sum := m.ChargedIdleMS + idle
	a.IdleGPUMS += GPUTime(sum, m.GPUMilli) - GPUTime(m.ChargedIdleMS, m.GPUMilli)
	a.IdleSpent += m.Cost(m.ChargedIdleMS, sum)
	m.ChargedIdleMS = sum
	m.OpenEntry.Unused.IdleMS += idle
}

// addBroken adds the time until now in which a GPU of a run was broken to the ledger, day by day. brokenMS
// is the whole broken time of the run. Money that was reserved for an earlier day is reserved for today,
// since it pays for the time after the repair.
func (b *Books) addBroken(m *Meter, brokenMS int64) {
	added := brokenMS - m.Unused.BrokenMS
	if added <= 0 {
		return
	}

	m.Unused.BrokenMS = brokenMS
	s := span{to: added, startedAtMS: b.at.UnixMilli() - added}
	for from := int64(0); from < s.to; {
		day, end := s.segment(from)
		if day > m.OpenEntry.Day {
			b.switchEntry(m, day, b.budgetScope(m.Workspace, m.User).generation())
		}
		m.OpenEntry.Unused.BrokenMS += end - from
		from = end
	}

	if len(m.Reservations) > 0 && m.Reservations[0].Day < m.OpenEntry.Day {
		b.reserveAgain(m)
	}
}

// isPostponed reports whether broken time has moved the end of the paid time by at least MinGrantMS beyond the end of the
// lease (the time until which the node may keep the run going). Such a lease gets a later end even if the budgets pay for
// no more time.
func (m *Meter) isPostponed(heartbeat model.BootTimestamp, lifetime int64) bool {
	return m.Unused.BrokenMS > 0 && m.leaseEndMS(heartbeat, lifetime) >= m.Lease.End.BoottimeMS+m.MinGrantMS()
}

// SetBrokenReason notes which GPU of an active run is broken.
func (b *Books) SetBrokenReason(run, reason string) {
	if old := Meters.Get(b.state, run); old != nil && old.BrokenReason != reason {
		m := *old
		m.BrokenReason = reason
		Meters.Put(b.out, &m)
	}
}
