package billing

import (
	"slices"

	"berth/model"
)

// A run keeps the prices that it was placed with. But a resource that was free then, because it had no price or a price
// of zero, is charged from the moment it gets one. The run's rate rises at a point in its lifetime, which is its
// billable time in ms (see Meter). The time before that point keeps the old rate, however late the node reports it.

// periodAt returns the index in EarlierRates of the period that the millisecond after lifetime falls in. The index
// after the last stands for the current rate.
func (m *Meter) periodAt(lifetime int64) int {
	for i, p := range m.EarlierRates {
		if lifetime < p.EndMS {
			return i
		}
	}
	return len(m.EarlierRates)
}

// rateOf returns the hourly rate of a period (see periodAt).
func (m *Meter) rateOf(period int) int64 {
	if period < len(m.EarlierRates) {
		return m.EarlierRates[period].Rate
	}
	return m.Rate
}

// untilRateChange returns the lifetime at which the rate next changes after from, or to if that's earlier.
func (m *Meter) untilRateChange(from, to int64) int64 {
	if period := m.periodAt(from); period < len(m.EarlierRates) {
		return min(to, m.EarlierRates[period].EndMS)
	}
	return to
}

// NewPrices is what an active run pays from a point in its lifetime on.
type NewPrices struct {
	Run    string
	Rate   int64    // in micro-USD per hour; at least the run's current rate
	Priced []string // see Meter.Priced
	FromMS int64    // the run's lifetime now
}

// Reprice raises the rates of active runs, and reserves their granted time again at the new rates, as far as the
// budgets allow. It leaves the leases alone, because their nodes may be unreachable. Each node's next heartbeat renews
// them (see grantRepriced).
func (b *Books) Reprice(changes []NewPrices) {
	type repriced struct {
		meter       *Meter
		fromMS      int64
		grantedMS   int64 // before the change
		committedMS int64 // before the change
	}

	// Change all the rates first, so that the money reserved at the old ones is available to every run.
	var raised []repriced
	for _, c := range changes {
		m := new(*Meters.Get(b.state, c.Run))
		m.Priced = c.Priced
		if c.Rate > m.Rate {
			r := repriced{m, max(c.FromMS, m.ChargedMS), m.GrantedMS, m.Commitment.EndMS}
			if n := len(m.EarlierRates); n > 0 {
				r.fromMS = max(r.fromMS, m.EarlierRates[n-1].EndMS)
			}
			b.raiseRate(m, c.Rate, r.fromMS)
			raised = append(raised, r)
		}
		Meters.Put(b.out, m)
	}

	// Hand out the first hour a minute at a time. If a budget is short, all of its runs then get the same time, instead
	// of the first ones getting an hour and the rest nothing.
	minuteMS := model.MinLeaseDuration.Milliseconds()
	for aheadMS := minuteMS; aheadMS <= model.DefaultLeaseDuration.Milliseconds(); aheadMS += minuteMS {
		for _, r := range raised {
			b.reserveAffordable(r.meter, r.fromMS, min(r.grantedMS, r.fromMS+aheadMS))
		}
	}

	for _, r := range raised {
		m := r.meter
		b.commitAgain(m, r.fromMS, r.committedMS)
		b.reserveAffordable(m, r.fromMS, r.grantedMS) // an unreachable node's runs may have had more than an hour

		// The lease still allows the time that the budgets couldn't pay for.
		if m.GrantedMS < r.grantedMS {
			m.ExtendedMS = max(m.ExtendedMS, r.grantedMS)
		}
		Meters.Put(b.out, m)
	}
}

// raiseRate makes rate apply from the given lifetime on. Afterward, m has no commitment, and no money is reserved past
// that lifetime.
func (b *Books) raiseRate(m *Meter, rate, lifetime int64) {
	// A run on an unreachable node may have outlived its grant. Reserve that time while the old rate still applies.
	usedMS := lifetime
	if m.Lease.IsDeadline {
		usedMS = min(usedMS, m.leasedMS())
	}
	if usedMS > m.GrantedMS {
		b.reserveThrough(m, usedMS)
	}
	b.releaseAfter(m, min(lifetime, m.GrantedMS))

	b.countCommitment(m, -1 /* sign */)
	m.Commitment = Commitment{}

	m.EarlierRates = append(slices.Clip(m.EarlierRates), model.RatePeriod{Rate: m.Rate, Until: b.at, EndMS: lifetime})
	m.Rate = rate
	m.IsRepriced = true
}

// reserveAffordable extends the grant toward the lifetime to, as far as the budgets allow. lifetime is the run's
// lifetime now.
func (b *Books) reserveAffordable(m *Meter, lifetime, to int64) {
	if to <= m.GrantedMS || m.GrantedMS < lifetime {
		return // there's nothing to add, or the run has already used up its time
	}

	s := m.spanUntil(to, lifetime, b.at)
	s.to, _ = b.affordableUntil(b.budgetsOf(m.Workspace, m.User, m.Job), s, 0 /* minEnd */)
	b.reserve(m, s)
}

// commitAgain sets money aside for a repriced job to finish, if the budgets can pay for all of that. committedMS is
// where the job's commitment ended at the old rate, or 0 if it had none.
func (b *Books) commitAgain(m *Meter, lifetime, committedMS int64) {
	if m.Kind != model.KindJob || !b.isLimited(m) || m.GrantedMS < lifetime {
		return
	}

	end := committedMS
	if b.state.Run(m.Run).RequestedDuration(b.state.Instance(m.Instance)) > 0 {
		end = min(m.MaxDurationMS, lifetime+maxCommitmentMS)
	}
	if end <= lifetime {
		return
	}

	// Take the run out of the sums, so that it doesn't have to leave money for itself as an open-ended run.
	b.countCommitment(m, -1 /* sign */)
	m.Commitment = Commitment{}

	rest := m.spanUntil(max(end, m.GrantedMS), lifetime, b.at)
	rest.leavesMoneyForOpenEnded = true
	if _, short := b.affordableUntil(b.budgetsOf(m.Workspace, m.User, m.Job), rest, rest.to); short == nil {
		m.Commitment.EndMS = end
	}
	b.updateCommitment(m, rest.startedAtMS)
}

// grantRepriced is like grant, for the first renewal after a run's rate has risen. The old lease may last longer than
// the budgets can pay for now, so it's replaced even if they deny the renewal.
func (b *Books) grantRepriced(m *Meter, plan renewal, heartbeat model.BootTimestamp, lifetime int64) {
	if plan.deniedBy != nil {
		plan.span.to = m.GrantedMS
	}
	shortened := plan.deniedBy != nil || plan.leasedMS() < m.ExtendedMS

	m.IsRepriced = false
	m.ExtendedMS = plan.extendedMS
	b.recordRenewalDenial(m, plan.deniedBy)
	b.reserve(m, plan.span)
	b.replaceLease(m, heartbeat, lifetime, plan.isDeadline, shortened)

	// Even a run that no budget can pay for gets a warning and its whole grace period, so that it can save its work. A
	// grace period takes at most half of a lease. The time beyond the grant isn't charged.
	noticeMS := max(m.MinGrantMS(), 2*m.GraceMS)
	if m.FailoverMS > 0 {
		noticeMS = min(noticeMS, m.FailoverMS+m.GraceMS)
	}
	if lease := &m.Lease; shortened && lease.GrantedMS < noticeMS {
		lease.GrantedMS = noticeMS
		lease.End.BoottimeMS = heartbeat.BoottimeMS + noticeMS
		lease.PaidUntil = b.at.Add(millis(noticeMS))
	}
}
