package billing

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
)

// A lease lets a run go on until a time on the boot clock of its node. Each grant reserves the price of more lifetime (the
// run's chargeable time, in ms) in the budgets, and moves this end. If a budget applies or the run can fail over, the
// lease is a "deadline": the node's guard process stops the run at the end, even without contact to the cluster.

// Start grants the first lease, in the entry that places the run. CheckBudgets must have found before that the budgets
// pay for the shortest grant. The lease ends by the boot clock
// of the node if the node's latest heartbeat (nil: none) is of the node's present boot. Otherwise the next renewal sets
// the end.
func (b *Books) Start(m *Meter, heartbeat *model.BootTimestamp, bootID string) {
	m.Commitment.EndMS, _ = b.planCommitment(b.state.Run(m.Run), m.Rate+m.otherRanksRate)
	r := b.planRenewal(m, 0)
	m.otherRanksRate = 0
	b.reserve(m, r.span)
	m.ExtendedMS = r.extendedMS
	granted := m.leasedMS() + m.leaseSlackMS()
	m.Lease = model.Lease{
		GrantNumber: 1,
		GrantedMS:   granted,
		PaidUntil:   b.at.Add(millis(granted)),
		IsDeadline:  r.isDeadline,
	}

	if heartbeat != nil && heartbeat.BootID == bootID {
		m.Lease.End = model.BootTimestamp{BootID: bootID, BoottimeMS: heartbeat.BoottimeMS + granted}
	}

	m.AssignedAt = b.at
	m.LeaseIndex = b.index
	m.DeadlineConfirmed = r.isDeadline // a node starts no run before the guard has the deadline
	Meters.Put(b.out, m)
}

// maxDurationSlack is added to the lease of a run whose whole max duration is leased, so that the lease doesn't end
// first. The guard (the process on each node that enforces deadlines) ends such a run after the max duration, which is
// counted from the start of the process and so ends somewhat after the reserved time.
const maxDurationSlack = 10 * time.Second

func (m *Meter) leaseSlackMS() int64 {
	if m.MaxDurationMS > 0 && m.leasedMS() >= m.MaxDurationMS {
		return maxDurationSlack.Milliseconds()
	}
	return 0
}

// renewal is what a run would get if the lease were renewed now.
type renewal struct {
	span       span  // time to be reserved
	extendedMS int64 // the next Meter.ExtendedMS
	isDeadline bool
	deniedBy   *budget // the first budget that doesn't pay for the shortest grant; nil: none
}

// planRenewal finds out for how long the budgets pay. The time up to GrantedMS is already
// reserved. A rank of a gang gets only as much time as the budgets pay for all ranks, so
// that the time of all ranks ends together.
func (b *Books) planRenewal(m *Meter, lifetime int64) renewal {
	budgets := b.budgetsOf(m.Workspace, m.User, m.Job)
	end := b.limitToPortion(m, lifetime, m.nextGrantEnd(lifetime))
	mayFailOver := m.FailoverMS > 0 && b.state.HasSeveralNodes()
	r := renewal{span: m.spanUntil(end, lifetime, b.at), isDeadline: mayFailOver || m.Rate > 0 && len(budgets) > 0}
	minEnd := min(end, max(m.GrantedMS, lifetime)+m.MinGrantMS())
	whole := r.span
	switch {
	case m.Gang == "" || m.Rate == 0:
	case m.GrantedMS == 0: // ranks that were placed before have their first lease already
		whole.rate += m.otherRanksRate
	default:
		whole.rate += b.otherRanksRate(m, end)
	}

	affordable, deniedBy := b.affordableUntil(budgets, whole, minEnd)
	r.span.to = max(affordable, m.GrantedMS)
	r.deniedBy = deniedBy
	if r.isDeadline && r.span.to == end {
		r.extendedMS = b.planExtension(m, lifetime, r.span)
	}
	return r
}

// otherRanksRate returns the price of an hour of all other ranks of a gang that aren't renewed yet. A rank counts
// as not renewed if its GrantedMS is nearer to m.GrantedMS (the old end of the grant) than to end (the new one).
func (b *Books) otherRanksRate(m *Meter, end int64) (rate int64) {
	for _, run := range b.state.Gang(m.Gang) {
		if other := Meters.Get(b.state, run.ID); other != nil && other.Run != m.Run && 2*other.GrantedMS < m.GrantedMS+end {
			rate += other.Rate
		}
	}
	return rate
}

// isRenewalDue reports whether a renewal in answer to a heartbeat would move the end of the
// lease, or tell the run's owner why the end doesn't move. A heartbeat that is older than the
// one before renews nothing.
func (m *Meter) isRenewalDue(heartbeat model.BootTimestamp, lifetime int64, r *renewal) bool {
	l := &m.Lease
	if l.End.BootID != heartbeat.BootID {
		return true // the lease has no end in the node's present boot
	}
	used := heartbeat.BoottimeMS - (l.End.BoottimeMS - l.GrantedMS)
	endsLater := heartbeat.BoottimeMS+r.leasedMS()-lifetime > l.End.BoottimeMS
	hasNews := endsLater || r.deniedBy != nil || m.ExtendedMS > 0
	// The whole max duration is paid, but after a slow start the lease would end first.
	endsTooEarly := endsLater && l.IsDeadline && m.leaseSlackMS() > 0 && lifetime > 0 && m.Unused.BrokenMS == 0
	return used > 0 && (r.isDeadline != l.IsDeadline || endsTooEarly || used >= m.renewalIntervalMS() && hasNews)
}

// renewalIntervalMS returns how often a lease is renewed: after a quarter of the grant, or of a shorter failover time.
func (m *Meter) renewalIntervalMS() int64 {
	return min(m.Lease.GrantedMS, cmp.Or(m.FailoverMS, m.Lease.GrantedMS), model.DefaultLeaseDuration.Milliseconds()) / 4
}

// RaiseGrace makes room for a longer stop grace, in seconds, in the next leases of an active run. A shorter grace changes
// nothing, because the node keeps its time for SIGTERM until the lease gets a later end.
func (b *Books) RaiseGrace(run string, seconds int64) {
	if m := *Meters.Get(b.state, run); seconds*1000 > m.GraceMS {
		m.GraceMS = seconds * 1000
		Meters.Put(b.out, &m)
	}
}

// confirmsDeadline reports whether a heartbeat shows that the node's guard enforces the end of
// the lease. Until then the run may go on after the lease: a lease can become a deadline while
// the run is active. A later end in the guard counts too, unless it may come from a log entry
// that a restore has removed.
func (m *Meter) confirmsDeadline(heartbeat model.BootTimestamp, r *model.RunLifetime) bool {
	end := m.Lease.End
	return m.Lease.IsDeadline && end.BootID == heartbeat.BootID &&
		(r.EndMS == end.BoottimeMS || r.EndMS > end.BoottimeMS && !m.MayHaveLaterDeadline)
}

// RenewLeases charges runs on a node for their lifetime, and renews the leases that are due.
// Runs that aren't on the node are ignored. renewed is called for each run with its meter (the record of its charged and
// reserved time) before and after.
func (b *Books) RenewLeases(node string, heartbeat model.BootTimestamp, runs []model.RunLifetime, renewed func(before, after *Meter)) {
	// The state stores meters in groups, called pages. Every page is written once, at the end.
	var oldPages, newPages [numMeterPages]*meterPage
	for i := range runs {
		run := &runs[i]
		n := meterPageOf(run.Run)
		if oldPages[n] == nil {
			oldPages[n] = Meters.page(b.state, n)
		}

		at, ok := oldPages[n].find(run.Run)
		if !ok || oldPages[n].meters[at].Node != node {
			continue
		}

		if newPages[n] == nil {
			newPages[n] = &meterPage{number: n, meters: slices.Clone(oldPages[n].meters)}
		}

		before := oldPages[n].meters[at]
		if newPages[n].meters[at] != before {
			continue // the heartbeat names the run twice
		}

		after := b.renew(before, heartbeat, run)
		newPages[n].meters[at] = after
		renewed(before, after)
	}

	for _, page := range newPages {
		if page != nil {
			Meters.Table.Put(b.out, page)
		}
	}
}

func (b *Books) renew(old *Meter, heartbeat model.BootTimestamp, r *model.RunLifetime) *Meter {
	m := *old
	lifetime, unused := m.ClampTimes(r.LivedMS, r.Unused, b.at)
	lifetime = max(lifetime, m.ChargedMS)
	m.DeadlineConfirmed = m.DeadlineConfirmed || m.confirmsDeadline(heartbeat, r)
	m.MayHaveLaterDeadline = m.MayHaveLaterDeadline && !m.DeadlineConfirmed
	b.chargeTimes(&m, lifetime, unused)
	b.releaseExtension(&m, lifetime)
	plan := b.planRenewal(&m, lifetime)
	if m.isRenewalDue(heartbeat, lifetime, &plan) {
		b.grant(&m, plan, heartbeat, lifetime)
		b.chargeReserved(&m, lifetime) // charges the time that the run was past its grant
	}

	if m.Lease.IsDeadline != old.Lease.IsDeadline { // the node doesn't know yet
		m.DeadlineConfirmed = false
	}
	return &m
}

// leaseEndMS returns when the paid time ends, on the clock of the heartbeat.
func (m *Meter) leaseEndMS(heartbeat model.BootTimestamp, lifetime int64) int64 {
	return heartbeat.BoottimeMS + m.leasedMS() + m.leaseSlackMS() - lifetime
}

// grant renews a lease, or notes which budget denies the renewal. After a denial the lease keeps its end, unless the run
// has spent time that isn't charged: on a broken GPU, or in the free part of its start-up. Then the rest of the reserved
// time counts from this heartbeat on.
func (b *Books) grant(m *Meter, plan renewal, heartbeat model.BootTimestamp, lifetime int64) {
	l := &m.Lease
	if plan.deniedBy != nil {
		plan.span.to = m.GrantedMS
	}

	shortened := plan.leasedMS() < m.ExtendedMS // a budget or a limit was lowered
	m.ExtendedMS = plan.extendedMS
	if plan.deniedBy != nil {
		if m.DenialCode != plan.deniedBy.code {
			denial := plan.deniedBy.denial(b, b.state.Workspace(m.Workspace), m.Rate, m.MinGrantMS())
			m.DenialCode = denial.Code
			m.DenialMessage = denial.Message
		}

		if l.End.BootID == heartbeat.BootID && lifetime > 0 && !shortened && !m.isPostponed(heartbeat, lifetime) {
			if l.IsDeadline != plan.isDeadline {
				l.IsDeadline = plan.isDeadline
				m.LeaseIndex = b.index
			}
			return
		}
	} else {
		m.DenialCode = ""
		m.DenialMessage = ""
	}

	b.reserve(m, plan.span)
	end := model.BootTimestamp{BootID: heartbeat.BootID, BoottimeMS: m.leaseEndMS(heartbeat, lifetime)}
	if shortened {
		end.BoottimeMS = max(end.BoottimeMS, heartbeat.BoottimeMS)
		m.DeadlineConfirmed = false
		m.MayHaveLaterDeadline = true
	} else if l.End.BootID == heartbeat.BootID {
		end.BoottimeMS = max(end.BoottimeMS, l.End.BoottimeMS)
	}

	if l.IsDeadline || plan.isDeadline { // nodes are told only about leases that are deadlines
		m.LeaseIndex = b.index
	}

	granted := end.BoottimeMS - heartbeat.BoottimeMS
	*l = model.Lease{
		GrantNumber: l.GrantNumber + 1,
		GrantedMS:   granted,
		PaidUntil:   b.at.Add(millis(granted)),
		IsDeadline:  plan.isDeadline,
		End:         end,
		IsShortened: shortened || l.IsShortened && !m.DeadlineConfirmed,
	}
}

// LeaseState is the lease of an active run at a heartbeat of the run's node.
type LeaseState struct {
	model.RunLifetime
	Node      string
	Lease     model.Lease
	GrantedMS int64
	// IsDue reports whether RenewLeases would change the lease or learn from the heartbeat: a
	// quarter of the grant is used, the lease has no end yet, a budget was set, or the guard
	// confirms the deadline.
	IsDue        bool
	IsRenewable  bool // the budgets pay for more time
	ChangesState bool // RenewLeases would change the state even if the budgets don't pay
}

// Leases returns the leases of the runs in a heartbeat, ordered by end and run.
func (b *Books) Leases(heartbeat model.Heartbeat) []LeaseState {
	all := make([]LeaseState, 0, len(heartbeat.Runs))
	for _, r := range heartbeat.Runs {
		m := Meters.Get(b.state, r.Run)
		if m == nil || m.Node != heartbeat.Node {
			continue
		}

		lifetime, unused := m.ClampTimes(r.LivedMS, r.Unused, b.at)
		if unused.StartupMS > m.Unused.StartupMS {
			m = new(*m)
			m.setStartup(unused.StartupMS)
		}

		lifetime = max(lifetime, m.ChargedMS)
		plan := b.planRenewal(m, lifetime)
		confirms := !m.DeadlineConfirmed && m.confirmsDeadline(heartbeat.Stamp, &r)
		all = append(all, LeaseState{
			RunLifetime:  r,
			Node:         m.Node,
			Lease:        m.Lease,
			GrantedMS:    m.GrantedMS,
			IsDue:        m.isRenewalDue(heartbeat.Stamp, lifetime, &plan) || confirms,
			IsRenewable:  plan.deniedBy == nil || m.Lease.End.BootID != heartbeat.Stamp.BootID || lifetime == 0,
			ChangesState: confirms || plan.deniedBy != nil && (m.DenialCode != plan.deniedBy.code || plan.isDeadline != m.Lease.IsDeadline),
		})
	}

	slices.SortFunc(all, func(a, b LeaseState) int {
		return cmp.Or(cmp.Compare(a.Lease.End.BoottimeMS, b.Lease.End.BoottimeMS), cmp.Compare(a.Run, b.Run))
	})
	return all
}

// MinGrantMS returns the shortest grant. If the budgets pay for less time, the start or the renewal is denied.
func (m *Meter) MinGrantMS() int64 {
	shortest := model.MinLeaseDuration.Milliseconds()
	for _, limit := range []int64{m.FailoverMS, m.MaxDurationMS} {
		if limit > 0 {
			shortest = min(shortest, limit)
		}
	}
	return shortest
}

// nextGrantEnd returns the lifetime at which the next grant would end if no budget limited the grant.
func (m *Meter) nextGrantEnd(lifetime int64) int64 {
	grant := model.DefaultLeaseDuration.Milliseconds()
	if m.FailoverMS > 0 {
		grant = min(grant, m.FailoverMS+m.GraceMS) // the grace time is the last part of a lease
	}
	end := lifetime + grant
	if m.MaxDurationMS > 0 {
		end = min(end, m.MaxDurationMS)
	}
	return max(end, m.GrantedMS)
}
