package billing

import "berth/model"

// This file repairs meters, which track the time and cost of active runs, after the cluster's clock is set back or its
// state is restored from a snapshot. A run pays for time in advance, and holds a lease that says when that time ends.
// The end of the lease is the run's deadline, at which the guard, a watchdog process on the node, stops the run.

// Redate fixes a meter whose charges or reservations are dated in the future because the cluster's clock was set back.
// Afterward, the run counts toward today's budgets. If those can't pay for all the time that was reserved, the next
// lease renewal asks for the rest.
func (b *Books) Redate(old *Meter) {
	m := *old

	// Lease.GrantedMS is the lease's length at its last renewal, so it can't be paid further ahead than that.
	latest := b.at.Add(millis(m.Lease.GrantedMS))
	if m.Lease.PaidUntil.After(latest) {
		m.Lease.PaidUntil = latest
	}

	today := model.DayOf(b.at)
	hasFutureEntry := m.OpenEntry.Day > today
	hasFutureReservation := len(m.Reservations) > 0 && m.Reservations[0].Day > today
	hasFutureDay := hasFutureEntry || hasFutureReservation
	if hasFutureEntry {
		b.postEntry(&m) // closes the entry, so that the next charge opens one for today
	}
	if hasFutureDay {
		b.reserveAgain(&m)
	}

	if hasFutureDay || !m.Lease.PaidUntil.Equal(old.Lease.PaidUntil) {
		Meters.Put(b.out, &m)
	}
}

// Adopt starts billing a run that takes over a running container. age is how long the container's process has already
// been running, in ms, and isn't charged. The node's guard may still be enforcing the container's old deadline.
func (b *Books) Adopt(run string, age int64) {
	m := *Meters.Get(b.state, run)
	m.AgeAtAdoptionMS = max(0, age)
	m.forgetDeadline()
	Meters.Put(b.out, &m)
}

// ResetDeadlines forgets the deadlines of all runs on nodes. Call it after a restore, because the restore may have
// dropped log entries that extended those deadlines.
func (b *Books) ResetDeadlines() {
	for old := range Meters.All(b.state) {
		if old.Node != "" { // an external run has no node, and so no deadline
			m := *old
			m.forgetDeadline()
			m.LeaseIndex = b.index // marks the lease as changed, so that the node is told about it
			Meters.Put(b.out, &m)
		}
	}
}

// forgetDeadline records that the guard's deadline is unknown. The next renewal sets a new deadline, and the lease
// can't expire until the guard has confirmed the new one.
func (m *Meter) forgetDeadline() {
	m.Lease.End = model.BootTimestamp{}
	m.DeadlineConfirmed = false
	m.MayHaveLaterDeadline = true
}
