package billing

import "berth/model"

// Redate moves a meter to today after the cluster's clock was set back. Today's budgets may cover less time than was
// reserved, in which case the next renewal asks for the rest.
func (b *Books) Redate(old *Meter) {
	m := *old

	// Lease.GrantedMS is the length of the latest grant, so the lease can't be paid any further ahead than that.
	latest := b.at.Add(millis(m.Lease.GrantedMS))
	if m.Lease.PaidUntil.After(latest) {
		m.Lease.PaidUntil = latest
	}

	today := model.DayOf(b.at)
	hasFutureEntry := m.OpenEntry.Day > today
	hasFutureReservation := len(m.Reservations) > 0 && m.Reservations[0].Day > today
	hasFutureDay := hasFutureEntry || hasFutureReservation
	if hasFutureEntry {
		b.postEntry(&m)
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

// ResetDeadlines forgets the deadlines of all runs on nodes. A restore may have dropped the entries that extended them.
func (b *Books) ResetDeadlines() {
	for old := range Meters.All(b.state) {
		if old.Node != "" {
			m := *old
			m.forgetDeadline()
			m.LeaseIndex = b.index
			Meters.Put(b.out, &m)
		}
	}
}

// forgetDeadline records that the guard's deadline is unknown. The next renewal sets a new one, and the lease can't
// expire until the guard has confirmed that.
func (m *Meter) forgetDeadline() {
	m.Lease.End = model.BootTimestamp{}
	m.DeadlineConfirmed = false
	m.MayHaveLaterDeadline = true
}
