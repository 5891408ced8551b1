package billing

import (
	"slices"
	"time"

	"berth/model"
)

// This file moves a meter's two marks, GrantedMS and ChargedMS (see Meter). Both are readings of the run's lifetime,
// which is its billable time in ms.
//   - Reserving time sets its cost aside in the budgets and moves GrantedMS forward. Reserved time is also called the
//     run's grant.
//   - Charging time turns reserved money into spent money and moves ChargedMS forward.
//   - Releasing time gives reserved money back to the budgets and moves GrantedMS back.

// span is a stretch of a run's lifetime to reserve, tied to the calendar so that it can be split into days.
type span struct {
	rate        int64 // micro-USD per hour
	from, to    int64 // lifetime in ms
	startedAtMS int64 // Unix time of lifetime 0, so lifetime x falls on startedAtMS + x
	committedMS int64 // money is already set aside up to this lifetime (Commitment.EndMS)

	// leavesMoneyForOpenEnded is set when the span is for a new commitment, which sets money aside so that a job can
	// finish. Some money must then be left for active runs with no known end, such as notebooks, or those runs would be
	// stopped immediately.
	leavesMoneyForOpenEnded bool
}

// spanUntil returns the span that starts at m.GrantedMS and ends at the lifetime to. The last two arguments tie the
// span to the calendar: at the time at, the run had the given lifetime.
func (m *Meter) spanUntil(to, lifetime int64, at time.Time) span {
	s := span{
		rate:        m.Rate,
		from:        m.GrantedMS,
		to:          to,
		startedAtMS: at.UnixMilli() - lifetime,
		committedMS: m.Commitment.EndMS,
	}

	// Never start on an earlier day than the last charge or reservation. Otherwise, setting the clock back would let
	// the run draw on a past day's budget again.
	latestDay := m.OpenEntry.Day
	if n := len(m.Reservations); n > 0 {
		latestDay = m.Reservations[n-1].Day
	}
	if early := latestDay.StartMS() - (s.startedAtMS + s.from); early > 0 {
		s.startedAtMS += early
	}
	return s
}

// segment splits the span into days. Given a lifetime within the span, it returns the UTC day on which that lifetime
// falls, and the lifetime at which that day or the span ends, whichever is earlier.
func (s *span) segment(from int64) (day model.Day, end int64) {
	day = model.DayOfMS(s.startedAtMS + from)
	return day, min(s.to, (day+1).StartMS()-s.startedAtMS)
}

// reserve reserves a span's cost in all budgets, day by day, and extends the grant. The caller must have checked that
// the budgets cover it.
func (b *Books) reserve(m *Meter, s span) {
	periods := slices.Clone(m.Reservations)
	generation := b.budgetScope(m.Workspace, m.User).generation()
	for from := s.from; from < s.to; {
		day, end := s.segment(from)
		b.addMoney(m, day, generation, m.Cost(from, end), 0 /* spent */)

		// Extend the last period if it counts toward the same budgets.
		last := len(periods) - 1
		if last >= 0 && periods[last].Day == day && periods[last].Generation == generation {
			periods[last].EndMS = end
		} else {
			periods = append(periods, ReservedPeriod{Day: day, Generation: generation, EndMS: end})
		}
		from = end
		m.StartedAtMS = s.startedAtMS
	}

	m.Reservations = periods
	m.GrantedMS = max(m.GrantedMS, s.to)
	b.updateCommitment(m, s.startedAtMS)
}

// reserveThrough extends the grant to lifetime, as far as the budgets allow. The added time follows the granted time on
// the calendar, so it counts toward the days on which it's used, however late it's reported.
func (b *Books) reserveThrough(m *Meter, lifetime int64) {
	// Keep the calendar of the last reservation, unless that would put time that's already charged in the future.
	startedAtMS := min(m.StartedAtMS, b.at.UnixMilli()-m.ChargedMS)
	s := m.spanUntil(lifetime, 0 /* lifetime at startedAtMS */, time.UnixMilli(startedAtMS))
	s.to, _ = b.affordableUntil(b.budgetsOf(m.Workspace, m.User, m.Job), s, 0 /* minEnd */)
	b.reserve(m, s)
}

// release returns the reserved but uncharged money to the budgets.
func (b *Books) release(m *Meter) { b.releaseAfter(m, m.ChargedMS) }

// releaseAfter cuts the grant back to lifetime, which must be between ChargedMS and GrantedMS.
func (b *Books) releaseAfter(m *Meter, lifetime int64) {
	var kept []ReservedPeriod
	from := m.ChargedMS
	for _, p := range m.Reservations {
		// p runs from "from" to p.EndMS. Keep the part before cut, and release the rest. Either part can be empty.
		cut := min(max(from, lifetime), p.EndMS)
		b.addMoney(m, p.Day, p.Generation, -m.Cost(cut, p.EndMS), 0)
		if cut > from {
			kept = append(kept, ReservedPeriod{Day: p.Day, Generation: p.Generation, EndMS: cut})
		}
		from = p.EndMS
	}

	m.Reservations = kept
	m.GrantedMS = lifetime
}

// chargeReserved charges up to lifetime, but not past the grant. Each charge goes to the day it was reserved for.
func (b *Books) chargeReserved(m *Meter, lifetime int64) {
	to := min(lifetime, m.GrantedMS)
	for m.ChargedMS < to {
		p := m.Reservations[0]
		end := m.untilRateChange(m.ChargedMS, min(to, p.EndMS))
		b.postCharge(m, p, end-m.ChargedMS)
		m.ChargedMS = end
		if end == p.EndMS {
			m.Reservations = m.Reservations[1:]
		}
	}
}

// chargeLifetime is like chargeReserved, but first reserves any time that the run has used beyond its grant. That
// happens when a renewal is late and nothing stops the run, because its lease extends past the grant or isn't enforced.
func (b *Books) chargeLifetime(m *Meter, lifetime int64) {
	if m.Lease.IsDeadline {
		lifetime = min(lifetime, m.leasedMS()) // never charge for time past an enforced lease
	}
	if lifetime > m.GrantedMS {
		b.reserveThrough(m, lifetime)
	}
	b.chargeReserved(m, lifetime)
}

// Charge charges an active run up to lifetime, and records its idle, broken and startup time. Stale reports are
// ignored.
func (b *Books) Charge(run string, lifetime int64, unused model.UnusedTime) {
	old := Meters.Get(b.state, run)
	if old == nil || !old.isBehind(lifetime, unused) {
		return
	}

	m := *old
	b.chargeTimes(&m, lifetime, unused)
	Meters.Put(b.out, &m)
}

// isBehind reports whether a node's report has lifetime or broken time that the meter hasn't counted yet.
func (m *Meter) isBehind(lifetime int64, unused model.UnusedTime) bool {
	return lifetime > m.ChargedMS || unused.BrokenMS > m.Unused.BrokenMS
}

// reserveAgain moves a run's uncharged time to the present: it releases that time and reserves it again starting now.
// If the budgets can't pay for all of it, the next lease renewal asks for the rest.
func (b *Books) reserveAgain(m *Meter) {
	granted := m.GrantedMS
	b.release(m)

	s := m.spanUntil(granted, m.ChargedMS, b.at)
	s.to, _ = b.affordableUntil(b.budgetsOf(m.Workspace, m.User, m.Job), s, 0 /* minEnd */)
	b.reserve(m, s)
}
