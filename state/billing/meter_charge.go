package billing

import (
	"slices"
	"time"

	"berth/model"
)

// span is an interval of a run's lifetime to reserve, tied to the calendar so that it can be split into days.
type span struct {
	rate        int64 // micro-USD per hour
	from, to    int64 // lifetime in ms
	startedAtMS int64 // Unix time of lifetime 0, so lifetime x falls on startedAtMS + x
	committedMS int64 // the run's Commitment.EndMS
	// sparesOpenEndedRuns is set for a new commitment. It must leave some funds for active runs without one, such as
	// notebooks, or they'd be stopped immediately.
	sparesOpenEndedRuns bool
}

// spanUntil returns the span from GrantedMS to the lifetime to, for a run that has reached lifetime at the time at. It
// never starts on an earlier day than the last charge or reservation, so setting the clock back can't reopen a day.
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

// reserve reserves a span's cost in all budgets, day by day, and extends the grant. The caller checks that they cover it.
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

// chargeReserved charges up to lifetime, but not past the grant. Each charge goes to the day it was reserved for.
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

// chargeLifetime charges up to lifetime. A run with no deadline and no budget keeps running when a renewal is late, so
// its grant is extended first. Other runs are never charged past their grant.
func (b *Books) chargeLifetime(m *Meter, lifetime int64) {
	if lifetime > m.GrantedMS && !m.Lease.IsDeadline && !b.isLimited(m) {
		b.reserve(m, m.spanUntil(lifetime, lifetime, b.at))
	}
	b.chargeReserved(m, lifetime)
}

// Charge charges an active run up to lifetime, and records its unused time. Stale reports are ignored.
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

// Close charges a finished run up to lifetime, releases what's still reserved and deletes the meter. It sets the final
// cost and times in run, which the caller must store.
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
	run.Cost = b.closeEntries(&m)
	run.ChargedMS = m.ChargedMS
	run.Unused = m.UnusedTime()
	run.BrokenReason = m.ExplainBrokenTime()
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
