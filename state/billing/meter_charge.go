package billing

import (
	"slices"
	"time"

	"berth/model"
)

// span is a part of a run's lifetime that is to be reserved.
type span struct {
	rate        int64
	from, to    int64 // ms of the lifetime
	startedAtMS int64 // when the lifetime began, in ms since 1970
	committedMS int64 // Commitment.EndMS of the run
	// sparesOpenEndedRuns is set for the span of a new commitment. That span must leave some money for active runs
	// without a commitment, such as notebooks, which would otherwise be stopped at once.
	sparesOpenEndedRuns bool
}

// spanUntil returns the time from the end of the present grant to a new end. A span never
// begins on an earlier day than the latest charge or reservation, so that a corrected clock
// can't reopen a day.
func (m *Meter) spanUntil(to, lifetime int64, at time.Time) span {
	s := span{rate: m.Rate, from: m.GrantedMS, to: to, startedAtMS: at.UnixMilli() - lifetime, committedMS: m.Commitment.EndMS}
	latestDay := m.OpenEntry.Day
	if n := len(m.Reservations); n > 0 {
		latestDay = m.Reservations[n-1].Day
	}
	if early := latestDay.StartMS() - (s.startedAtMS + s.from); early > 0 {
		s.startedAtMS += early
	}
	return s
}

// segment returns the UTC day on which the lifetime "from" falls, and the lifetime at which that day or the span ends,
// whichever is earlier.
func (s *span) segment(from int64) (day model.Day, end int64) {
	day = model.DayOfMS(s.startedAtMS + from)
	return day, min(s.to, (day+1).StartMS()-s.startedAtMS)
}

// reserve takes the price of a span from all budgets, day by day.
func (b *Books) reserve(m *Meter, s span) {
	all := slices.Clone(m.Reservations)
	generation := b.budgetScope(m.Workspace, m.User).generation()
	for from := s.from; from < s.to; {
		day, end := s.segment(from)
		b.addMoney(m, day, generation, m.Cost(from, end), 0 /* spent */)
		if n := len(all); n > 0 && all[n-1].Day == day && all[n-1].Generation == generation {
			all[n-1].EndMS = end
		} else {
			all = append(all, ReservedPeriod{Day: day, Generation: generation, EndMS: end})
		}
		from = end
	}
	m.Reservations, m.GrantedMS = all, max(m.GrantedMS, s.to)
	b.updateCommitment(m, s.startedAtMS)
}

// release returns the reserved but uncharged money to the budgets.
func (b *Books) release(m *Meter) {
	from := m.ChargedMS
	for _, p := range m.Reservations {
		b.addMoney(m, p.Day, p.Generation, -m.Cost(from, p.EndMS), 0)
		from = p.EndMS
	}
	m.Reservations, m.GrantedMS = nil, m.ChargedMS
}

// chargeReserved charges the lifetime of a run as far as the time is reserved. Each charge
// goes to the day for which the time was reserved.
func (b *Books) chargeReserved(m *Meter, lifetime int64) {
	for to := min(lifetime, m.GrantedMS); m.ChargedMS < to; {
		p := m.Reservations[0]
		end := min(to, p.EndMS)
		b.postCharge(m, p, end-m.ChargedMS)
		m.ChargedMS = end
		if end == p.EndMS {
			m.Reservations = m.Reservations[1:]
		}
	}
}

// chargeLifetime charges a lifetime as far as the time is reserved. If the lease is no deadline
// and no budget limits the run, time beyond the grant is reserved and charged as well: the run
// went on because the leader renewed the lease late.
func (b *Books) chargeLifetime(m *Meter, lifetime int64) {
	if lifetime > m.GrantedMS && !m.Lease.IsDeadline && !b.isLimited(m) {
		b.reserve(m, m.spanUntil(lifetime, lifetime, b.at))
	}
	b.chargeReserved(m, lifetime)
}

// Charge charges an active run for a lifetime in ms, and counts the unused time.
func (b *Books) Charge(run string, lifetime int64, unused model.UnusedTime) {
	if old := Meters.Get(b.state, run); old != nil && (lifetime > old.ChargedMS || unused.BrokenMS > old.Unused.BrokenMS) {
		m := *old
		b.chargeTimes(&m, lifetime, unused)
		Meters.Put(b.out, &m)
	}
}

// Close charges a run that has ended for a lifetime in ms, releases the rest of the
// reservation and deletes the meter. Close sets the cost of the run, which the caller writes.
func (b *Books) Close(run *model.Run, lifetime int64) {
	old := Meters.Get(b.state, run.ID)
	if old == nil {
		return
	}
	m := *old
	b.chargeLifetime(&m, lifetime)
	run.UnpaidMS = max(0, lifetime-m.GrantedMS)
	b.release(&m)
	b.countCommitment(&m, -1)
	for _, s := range m.Steps {
		b.addMoney(&m, s.Day, s.Generation, -s.Reserved, 0)
	}
	run.Cost, run.ChargedMS = b.closeEntries(&m), m.ChargedMS
	run.Unused, run.BrokenReason = m.UnusedTime(), m.ExplainBrokenTime()
	run.Warnings = nil
	Meters.Delete(b.out, run.ID)
}

// reserveAgain reserves the granted time of a run from the present time on, as far as the budgets pay. The
// next renewal reserves the rest.
func (b *Books) reserveAgain(m *Meter) {
	granted := m.GrantedMS
	b.release(m)
	s := m.spanUntil(granted, m.ChargedMS, b.at)
	s.to, _ = b.affordableUntil(b.budgetsOf(m.Workspace, m.User, m.Array), s, 0)
	b.reserve(m, s)
}
