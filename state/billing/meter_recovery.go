package billing

import "berth/model"

// Redate moves the meter of an active run to the present day after the cluster's clock was set
// back. The budgets of the present day may pay for less time than was reserved; the next
// renewal reserves the rest, as far as the budgets allow.
func (b *Books) Redate(old *Meter) {
	m, today := *old, model.DayOf(b.at)
	// Lease.GrantedMS is the length of the latest grant.
	if latest := b.at.Add(millis(m.Lease.GrantedMS)); m.Lease.PaidUntil.After(latest) {
		m.Lease.PaidUntil = latest
	}
	hasFutureDay := m.OpenEntry.Day > today || len(m.Reservations) > 0 && m.Reservations[0].Day > today
	if m.OpenEntry.Day > today {
		b.postEntry(&m)
	}
	if hasFutureDay {
		b.reserveAgain(&m)
	}
	if hasFutureDay || !m.Lease.PaidUntil.Equal(old.Lease.PaidUntil) {
		Meters.Put(b.out, &m)
	}
}

// Adopt starts the lifetime of a run that takes over a running container. age is the age of the container's process in
// ms, and isn't charged. The node's guard may still enforce an old deadline of the container.
func (b *Books) Adopt(run string, age int64) {
	m := *Meters.Get(b.state, run)
	m.AgeAtAdoptionMS = max(0, age)
	m.DeadlineConfirmed, m.MayHaveLaterDeadline, m.Lease.End = false, true, model.BootTimestamp{}
	Meters.Put(b.out, &m)
}

// ResetDeadlines makes all leases on nodes begin anew with the next renewal, after a restore.
// The guards may enforce ends that were granted by log entries which are lost, so no lease
// expires before a guard has confirmed the new end.
func (b *Books) ResetDeadlines() {
	for old := range Meters.All(b.state) {
		if old.Node != "" {
			m := *old
			m.DeadlineConfirmed, m.MayHaveLaterDeadline, m.LeaseIndex = false, true, b.index
			m.Lease.End = model.BootTimestamp{}
			Meters.Put(b.out, &m)
		}
	}
}
