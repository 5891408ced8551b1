package billing

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
)

// This file decides how long a run can continue.
//   - A run's lifetime is its billable time so far, in ms (see Meter).
//   - A grant gives the run more lifetime, and reserves the cost in the budgets. Meter.GrantedMS is the lifetime up to
//     which money is reserved.
//   - The lease says when the run's time ends, on the node's boot clock, which counts from when the node booted.
//     Renewing the lease makes another grant. Lease.GrantedMS is a length: how long the lease had left at that moment.
//   - An extension lets the lease run past the grant, with no money reserved, so that the run can outlast an outage.
//     Meter.leasedMS is the lifetime at which the lease ends, including any extension.
//   - A heartbeat is a node's periodic report. It carries the boot clock's reading and each run's lifetime.
//
// If a budget applies, or the run can fail over (restart on another node), the lease is a deadline: the guard, a
// watchdog process on the node, stops the run when the lease expires, even if the node has lost contact with the
// cluster. Other leases aren't enforced.

// Start grants a run its first lease. Call it while applying the log entry that places the run on a node. CheckBudgets
// must already have confirmed that the budgets can pay for the shortest grant.
//
// heartbeat is the time of the node's latest heartbeat, or nil if there is none. bootID identifies the node's current
// boot. If the heartbeat is from that boot, the lease's end is computed from it. Otherwise the next renewal sets the
// end.
func (b *Books) Start(m *Meter, heartbeat *model.BootTimestamp, bootID string) {
	// Set money aside for a job to finish. Turning a run away is up to CheckBudgets, so a denial here only means that
	// nothing is set aside.
	m.Commitment.EndMS, _ = b.planCommitment(b.state.Run(m.Run), m.Rate+m.otherRanksRate)

	r := b.planRenewal(m, 0 /* lifetime */)
	m.otherRanksRate = 0 // only needed for the first grant
	b.reserve(m, r.span)
	m.ExtendedMS = r.extendedMS

	lengthMS := m.leasedMS() + m.leaseSlackMS()
	m.Lease = model.Lease{
		GrantNumber: 1,
		GrantedMS:   lengthMS,
		PaidUntil:   b.at.Add(millis(lengthMS)),
		IsDeadline:  r.isDeadline,
	}
	if heartbeat != nil && heartbeat.BootID == bootID {
		m.Lease.End = model.BootTimestamp{BootID: bootID, BoottimeMS: heartbeat.BoottimeMS + lengthMS}
	}

	m.AssignedAt = b.at
	m.LeaseIndex = b.index
	m.DeadlineConfirmed = r.isDeadline // a node doesn't start a run until the guard has its deadline
	Meters.Put(b.out, m)
}

// maxDurationSlack is added to a lease that covers the run's whole max duration, so that the lease doesn't expire
// first. The node counts the max duration from when the process starts, so the max duration is reached a little after
// the reserved time runs out.
const maxDurationSlack = 10 * time.Second

// leaseSlackMS returns maxDurationSlack if the lease covers the run's whole max duration, and 0 otherwise.
func (m *Meter) leaseSlackMS() int64 {
	if m.MaxDurationMS > 0 && m.leasedMS() >= m.MaxDurationMS {
		return maxDurationSlack.Milliseconds()
	}
	return 0
}

// renewal is what a run would get if its lease were renewed now.
type renewal struct {
	span       span    // the time to reserve
	extendedMS int64   // the lifetime at which the lease ends if that's past span, or else 0 (see Meter.ExtendedMS)
	isDeadline bool    // whether the guard must enforce the lease
	deniedBy   *budget // the first budget that can't pay for the shortest grant, if any
}

// planRenewal works out how much time the budgets can pay for beyond GrantedMS, which is already reserved.
func (b *Books) planRenewal(m *Meter, lifetime int64) renewal {
	budgets := b.budgetsOf(m.Workspace, m.User, m.Job)
	end := b.limitToPortion(m, lifetime, m.nextGrantEnd(lifetime))
	canFailOver := m.FailoverMS > 0 && b.state.HasSeveralNodes()
	hasBudget := m.Rate > 0 && len(budgets) > 0
	r := renewal{span: m.spanUntil(end, lifetime, b.at), isDeadline: canFailOver || hasBudget}

	// The containers (ranks) of a gang need each other. So a rank gets only as much time as the budgets can give to all
	// ranks, and they all run out together.
	wholeGang := r.span
	if m.Gang != "" && m.Rate != 0 {
		if m.GrantedMS == 0 {
			// This is the first grant. The ranks that were placed earlier already have theirs.
			wholeGang.rate += m.otherRanksRate
		} else {
			wholeGang.rate += b.unrenewedRanksRate(m, end)
		}
	}

	minEnd := min(end, max(m.GrantedMS, lifetime)+m.MinGrantMS())
	affordable, deniedBy := b.affordableUntil(budgets, wholeGang, minEnd)
	r.span.to = max(affordable, m.GrantedMS)
	r.deniedBy = deniedBy

	// If the budgets can pay for the whole grant, an enforced lease may extend past it, so that the run can outlast an
	// outage.
	if r.isDeadline && r.span.to == end {
		r.extendedMS = b.planExtension(m, lifetime, r.span)
	}
	return r
}

// unrenewedRanksRate returns the combined hourly rate of the other ranks in m's gang that haven't been renewed yet,
// while m's grant is being moved from m.GrantedMS to end.
func (b *Books) unrenewedRanksRate(m *Meter, end int64) (rate int64) {
	for _, run := range b.state.Gang(m.Gang) {
		other := Meters.Get(b.state, run.ID)
		if other == nil || other.Run == m.Run {
			continue
		}

		// The ranks' grants don't end at exactly the same lifetime, so go by which of m's two ends is closer.
		pastOldEnd := other.GrantedMS - m.GrantedMS
		beforeNewEnd := end - other.GrantedMS
		if pastOldEnd < beforeNewEnd {
			rate += other.Rate
		}
	}
	return rate
}

// isRenewalDue reports whether it's time to apply the renewal r in response to heartbeat, either to move the lease's
// end or to tell the run's owner why it can't be moved.
func (m *Meter) isRenewalDue(heartbeat model.BootTimestamp, lifetime int64, r *renewal) bool {
	lease := &m.Lease
	if lease.End.BootID != heartbeat.BootID {
		return true // the lease has no end in the node's current boot
	}

	grantedAt := lease.End.BoottimeMS - lease.GrantedMS
	elapsed := heartbeat.BoottimeMS - grantedAt
	if elapsed <= 0 {
		return false // the heartbeat is no newer than the last renewal
	}
	if r.isDeadline != lease.IsDeadline || m.IsRepriced {
		return true
	}

	// If the run was slow to start, its lease may expire early even though its whole max duration is paid for. Renew
	// such a lease right away.
	endsLater := heartbeat.BoottimeMS+r.leasedMS()-lifetime > lease.End.BoottimeMS
	coversMaxDuration := m.leaseSlackMS() > 0
	runningNormally := lifetime > 0 && m.Unused.BrokenMS == 0
	if endsLater && lease.IsDeadline && coversMaxDuration && runningNormally {
		return true
	}

	// Otherwise renew at the regular interval, unless that can't change anything. A lease that extends past its grant
	// is always renewed, because it may have to be shortened.
	mayChange := endsLater || r.deniedBy != nil || m.ExtendedMS > 0
	return mayChange && elapsed >= m.renewalIntervalMS()
}

// renewalIntervalMS returns how often the lease is renewed: after a quarter of the grant, or a quarter of the failover
// time if that's shorter.
func (m *Meter) renewalIntervalMS() int64 {
	length := min(m.Lease.GrantedMS, model.DefaultLeaseDuration.Milliseconds())
	if m.FailoverMS != 0 {
		length = min(length, m.FailoverMS)
	}
	return length / 4
}

// RaiseGrace makes an active run's future leases allow for a longer stop grace period. A shorter period is ignored,
// because the node won't reschedule its SIGTERM until the lease is extended.
func (b *Books) RaiseGrace(run string, seconds int64) {
	m := *Meters.Get(b.state, run)
	graceMS := seconds * 1000
	if graceMS > m.GraceMS {
		m.GraceMS = graceMS
		Meters.Put(b.out, &m)
	}
}

// confirmsDeadline reports whether a heartbeat shows that the node's guard is enforcing the lease. A lease can become a
// deadline after its run has started. Until the guard confirms the deadline, the run might outlive the lease.
func (m *Meter) confirmsDeadline(heartbeat model.BootTimestamp, r *model.RunLifetime) bool {
	end := m.Lease.End
	if !m.Lease.IsDeadline || end.BootID != heartbeat.BootID {
		return false
	}

	// r.EndMS is the deadline that the guard is enforcing. If it's later than the lease's end, it still counts as a
	// confirmation, unless it could be left over from before the cluster was restored or the lease was shortened.
	if r.EndMS > end.BoottimeMS {
		return !m.MayHaveLaterDeadline
	}
	return r.EndMS == end.BoottimeMS
}

// RenewLeases charges the runs in a node's heartbeat for their lifetime, and renews the leases that are due. It ignores
// runs that aren't on the node. For each of the others, it calls renewed with the run's old and new meter.
func (b *Books) RenewLeases(
	node string,
	heartbeat model.BootTimestamp,
	runs []model.RunLifetime,
	renewed func(before, after *Meter),
) {
	// Meters are stored in pages, many to a table row. Collect the changes, so that each page is written only once.
	var oldPages, newPages [numMeterPages]*meterPage
	for i := range runs {
		run := &runs[i]
		pageNum := meterPageOf(run.Run)
		if oldPages[pageNum] == nil {
			oldPages[pageNum] = Meters.page(b.state, pageNum)
		}

		at, ok := oldPages[pageNum].find(run.Run)
		if !ok || oldPages[pageNum].meters[at].Node != node {
			continue
		}

		if newPages[pageNum] == nil {
			newPages[pageNum] = &meterPage{number: pageNum, meters: slices.Clone(oldPages[pageNum].meters)}
		}

		before := oldPages[pageNum].meters[at]
		if newPages[pageNum].meters[at] != before {
			continue // the heartbeat lists the run twice
		}

		after := b.renew(before, heartbeat, run)
		newPages[pageNum].meters[at] = after
		renewed(before, after)
	}

	for _, page := range newPages {
		if page != nil {
			Meters.Table.Put(b.out, page)
		}
	}
}

// renew returns an updated copy of the meter old. It charges for the time reported in r, and renews the lease if a
// renewal is due.
func (b *Books) renew(old *Meter, heartbeat model.BootTimestamp, r *model.RunLifetime) *Meter {
	m := *old
	lifetime, unused := m.ClampTimes(r.LivedMS, r.Unused, b.at)
	lifetime = max(lifetime, m.ChargedMS)

	if m.DeadlineConfirmed || m.confirmsDeadline(heartbeat, r) {
		m.DeadlineConfirmed = true
		m.MayHaveLaterDeadline = false
	}

	b.chargeTimes(&m, lifetime, unused)
	b.releaseExtension(&m, lifetime)

	plan := b.planRenewal(&m, lifetime)
	if m.isRenewalDue(heartbeat, lifetime, &plan) {
		b.grant(&m, plan, heartbeat, lifetime)
		b.chargeReserved(&m, lifetime) // charge any time that the run spent past its old grant
	}

	if m.Lease.IsDeadline != old.Lease.IsDeadline {
		m.DeadlineConfirmed = false // the node doesn't know about the change yet
	}
	return &m
}

// leaseEndMS returns when the paid time runs out, on the node's boot clock.
func (m *Meter) leaseEndMS(heartbeat model.BootTimestamp, lifetime int64) int64 {
	return heartbeat.BoottimeMS + m.leasedMS() + m.leaseSlackMS() - lifetime
}

// grant renews m's lease according to plan. If a budget denied the renewal, grant records the denial and reserves
// nothing more, and the lease usually keeps its end.
func (b *Books) grant(m *Meter, plan renewal, heartbeat model.BootTimestamp, lifetime int64) {
	if m.IsRepriced {
		b.grantRepriced(m, plan, heartbeat, lifetime)
		return
	}

	denied := plan.deniedBy != nil
	if denied {
		plan.span.to = m.GrantedMS
	}

	// A new plan can take back time beyond the grant, because no money was reserved for that time.
	shortened := plan.leasedMS() < m.ExtendedMS // a budget or a limit was lowered
	m.ExtendedMS = plan.extendedMS
	b.recordRenewalDenial(m, plan.deniedBy)

	if !denied || shortened || m.hasOutdatedLeaseEnd(heartbeat, lifetime) {
		b.reserve(m, plan.span)
		b.replaceLease(m, heartbeat, lifetime, plan.isDeadline, shortened)
		return
	}

	// The lease keeps its end. All that can change is whether it's enforced.
	if m.Lease.IsDeadline != plan.isDeadline {
		m.Lease.IsDeadline = plan.isDeadline
		m.LeaseIndex = b.index
	}
}

// recordRenewalDenial records in m which budget denied its renewal. If deniedBy is nil, it clears the previous denial.
func (b *Books) recordRenewalDenial(m *Meter, deniedBy *budget) {
	if deniedBy == nil {
		m.DenialCode = ""
		m.DenialMessage = ""
		return
	}
	if m.DenialCode != deniedBy.code {
		denial := deniedBy.denial(b, b.state.Workspace(m.Workspace), m.Rate, m.MinGrantMS())
		m.DenialCode = denial.Code
		m.DenialMessage = denial.Message
	}
}

// hasOutdatedLeaseEnd reports whether the lease's end must be recomputed even if the run gets no more time. That's the
// case if the lease has no end in the node's current boot, or if the run would reach that end with reserved time left,
// because it's still starting or has lost time to a broken GPU (isPostponed).
func (m *Meter) hasOutdatedLeaseEnd(heartbeat model.BootTimestamp, lifetime int64) bool {
	otherBoot := m.Lease.End.BootID != heartbeat.BootID
	stillStarting := lifetime <= 0
	return otherBoot || stillStarting || m.isPostponed(heartbeat, lifetime)
}

// replaceLease gives m a new lease, whose end is computed from heartbeat and the time that m has left. shortened says
// that some of the old lease's extension was taken back.
func (b *Books) replaceLease(m *Meter, heartbeat model.BootTimestamp, lifetime int64, isDeadline, shortened bool) {
	lease := &m.Lease

	// The end moves earlier only if the lease was shortened, and then the node has to confirm it.
	end := model.BootTimestamp{BootID: heartbeat.BootID, BoottimeMS: m.leaseEndMS(heartbeat, lifetime)}
	if shortened {
		end.BoottimeMS = max(end.BoottimeMS, heartbeat.BoottimeMS)
		m.DeadlineConfirmed = false
		m.MayHaveLaterDeadline = true
	} else if lease.End.BootID == heartbeat.BootID {
		end.BoottimeMS = max(end.BoottimeMS, lease.End.BoottimeMS)
	}

	// Nodes are only told about leases that are deadlines.
	if lease.IsDeadline || isDeadline {
		m.LeaseIndex = b.index
	}

	lengthMS := end.BoottimeMS - heartbeat.BoottimeMS
	*lease = model.Lease{
		GrantNumber: lease.GrantNumber + 1,
		GrantedMS:   lengthMS,
		PaidUntil:   b.at.Add(millis(lengthMS)),
		IsDeadline:  isDeadline,
		End:         end,
		IsShortened: shortened || (lease.IsShortened && !m.DeadlineConfirmed),
	}
}

// LeaseState describes an active run's lease as of a heartbeat from its node.
type LeaseState struct {
	model.RunLifetime
	Node      string
	Lease     model.Lease
	GrantedMS int64 // Meter.GrantedMS

	// IsDue reports whether RenewLeases has anything to do. That's the case when a quarter of the grant has been used,
	// the lease has no end yet, a budget or price has just been set, or the guard has just confirmed the deadline.
	IsDue bool

	// IsRenewable reports whether the budgets can pay for more time, or the lease needs a new end even if they can't.
	IsRenewable bool

	// ChangesState reports whether RenewLeases would change the state even if the budgets can't pay.
	ChangesState bool
}

// Leases returns the leases of the runs in a heartbeat, sorted by expiration and then by run ID.
func (b *Books) Leases(heartbeat model.Heartbeat) []LeaseState {
	leases := make([]LeaseState, 0, len(heartbeat.Runs))
	for _, r := range heartbeat.Runs {
		m := Meters.Get(b.state, r.Run)
		if m == nil || m.Node != heartbeat.Node {
			continue
		}

		lifetime, unused := m.ClampTimes(r.LivedMS, r.Unused, b.at)
		// Plan with any newly reported startup time. That needs a copy, since stored meters are immutable.
		if unused.StartupMS > m.Unused.StartupMS {
			m = new(*m)
			m.setStartup(unused.StartupMS)
		}
		lifetime = max(lifetime, m.ChargedMS)

		plan := b.planRenewal(m, lifetime)
		denied := plan.deniedBy != nil
		newDenial := denied && (m.DenialCode != plan.deniedBy.code || plan.isDeadline != m.Lease.IsDeadline)
		confirms := !m.DeadlineConfirmed && m.confirmsDeadline(heartbeat.Stamp, &r)

		// If the lease has no end in this boot, or the run is still starting, a renewal sets the end even if the
		// budgets deny more time.
		needsEnd := m.Lease.End.BootID != heartbeat.Stamp.BootID || lifetime == 0

		leases = append(leases, LeaseState{
			RunLifetime:  r,
			Node:         m.Node,
			Lease:        m.Lease,
			GrantedMS:    m.GrantedMS,
			IsDue:        m.isRenewalDue(heartbeat.Stamp, lifetime, &plan) || confirms,
			IsRenewable:  !denied || needsEnd,
			ChangesState: confirms || newDenial || m.IsRepriced,
		})
	}

	slices.SortFunc(leases, func(a, b LeaseState) int {
		return cmp.Or(cmp.Compare(a.Lease.End.BoottimeMS, b.Lease.End.BoottimeMS), cmp.Compare(a.Run, b.Run))
	})
	return leases
}

// MinGrantMS returns the shortest possible grant. If the budgets can't pay for that, a start or renewal is denied.
func (m *Meter) MinGrantMS() int64 {
	shortest := model.MinLeaseDuration.Milliseconds()
	for _, limit := range []int64{m.FailoverMS, m.MaxDurationMS} {
		if limit > 0 {
			shortest = min(shortest, limit)
		}
	}
	return shortest
}

// nextGrantEnd returns the lifetime at which the next grant would end if no budget limited it.
func (m *Meter) nextGrantEnd(lifetime int64) int64 {
	grant := model.DefaultLeaseDuration.Milliseconds()
	if m.FailoverMS > 0 {
		grant = min(grant, m.FailoverMS+m.GraceMS) // the grace period is the last part of a lease
	}

	end := lifetime + grant
	if m.MaxDurationMS > 0 {
		end = min(end, m.MaxDurationMS)
	}
	return max(end, m.GrantedMS)
}
