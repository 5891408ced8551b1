package state

import (
	"time"

	"berth/model"
	"berth/state/billing"
)

// A lease is a period of time that a run has paid for in advance, so that it can continue without contacting the
// cluster. If the lease is a "deadline" (Lease.IsDeadline), the node stops the run when the lease expires. Otherwise
// the run keeps going, and is charged for the extra time once its node reconnects.

// RenewLeases responds to a node's heartbeat. It charges the node's runs for the time that they've used, and renews
// their leases as far as the budgets allow. Runs is ordered by lease end and then by ID, and earlier runs are funded
// first.
type RenewLeases struct {
	Node  string              `cbor:"1,keyasint"`
	Stamp model.BootTimestamp `cbor:"2,keyasint"` // when the heartbeat was sent
	Runs  []model.RunLifetime `cbor:"3,keyasint"`
}

func (c *RenewLeases) apply(t *entryTx) error {
	node := nodes.Get(t, "id", c.Node)
	if node == nil || node.Stamp.BootID != c.Stamp.BootID {
		return model.Errorf(model.CodeConflict,
			"stale heartbeat from boot %s: node %s has since rebooted", c.Stamp.BootID, c.Node)
	}

	// Renew the leases, and collect the runs that a budget could stop.
	type renewal struct{ before, after *billing.Meter }
	var limited []renewal
	t.books().RenewLeases(c.Node, c.Stamp, c.Runs, func(before, after *billing.Meter) {
		if after.Rate > 0 && (before.Lease.IsDeadline || after.Lease.IsDeadline) {
			limited = append(limited, renewal{before, after})
		}
	})

	// Warn their owners, based on the updated totals.
	t.flushBooks()
	costs := t.view().Costs(t.at)
	for _, r := range limited {
		t.runs.warnOfBudgets(costs, r.before, r.after)
	}
	return nil
}

// ExpireLeases marks runs on unreachable nodes as lost, once their leases have expired by the leader's clock.
type ExpireLeases struct {
	Term uint64         `cbor:"1,keyasint"` // the proposing leader's Raft term
	Runs []ExpiredLease `cbor:"2,keyasint"`
}

// ExpiredLease identifies a run and the Lease.GrantNumber that has expired. If the lease has been renewed since, the
// number no longer matches and the run continues.
type ExpiredLease struct {
	Run   string `cbor:"1,keyasint"`
	Grant uint64 `cbor:"2,keyasint"`
}

func (c *ExpireLeases) apply(t *entryTx) error {
	if c.Term != t.term {
		return model.Errorf(model.CodeConflict,
			"ignoring lease expiry from a previous leader (term %d, now %d)", c.Term, t.term)
	}

	for _, e := range c.Runs {
		lease := t.view().ExpirableLease(e.Run)
		if lease == nil || lease.GrantNumber != e.Grant {
			continue
		}
		run := runs.Get(t, "id", e.Run)
		if nodes.Get(t, "id", run.Node).Reachable {
			continue
		}

		t.runs.end(run, model.PhaseLost, model.ReasonLeaseExpired,
			"terminated because node "+nodeName(t, run.Node)+" was unreachable for too long")
	}
	return nil
}

// ExpirableLease returns a run's lease if the leader can declare the run lost when it expires, and nil otherwise.
//
// That takes two things:
//   - The node has confirmed that it will enforce the deadline. Otherwise the run could still be alive.
//   - The cluster doesn't need to know how the run ended. A job may have finished before the deadline, which only its
//     node knows. So the cluster waits for a job's node, unless the job is being stopped or is set to restart on
//     another node after a delay (FailoverMS).
func (v View) ExpirableLease(run string) *model.Lease {
	m := billing.Meters.Get(v, run)
	if m == nil || m.Node == "" || !m.DeadlineConfirmed {
		return nil
	}
	if m.Kind == model.KindJob && m.FailoverMS == 0 && v.Run(run).Desired == model.RunDesiredRunning {
		return nil
	}
	return &m.Lease
}

// OfflineDeadline returns when a node will stop a run without being told to, which is at the end of the run's lease or
// its max duration. It returns the zero time if neither is certain. It also works for an unsettled run, which the
// cluster has ended while its node was unreachable.
func (v View) OfflineDeadline(run *model.Run) (end time.Time) {
	if !run.IsEndPostponed { // an end that was postponed once may be postponed again
		end = run.LatestEnd()
	}

	m := billing.Meters.Get(v, run.ID)
	if m == nil {
		m = billing.Unsettled.Get(v, "id", run.Node, run.ID)
	}
	if m != nil && m.DeadlineConfirmed && m.Lease.IsDeadline {
		return earliestKnown(m.Lease.PaidUntil, end)
	}
	return end
}

// LeaseIndex returns the index of the entry that last changed an active run's deadline, or 0 for other runs.
func (v View) LeaseIndex(run string) uint64 {
	if m := billing.Meters.Get(v.txn, run); m != nil {
		return m.LeaseIndex
	}
	return 0
}

// LeaseGauges summarizes the leases of active runs.
type LeaseGauges struct {
	// Hard counts the leases whose expiry makes the node stop the run, and Soft counts all others.
	Hard, Soft int
	// Overdue counts the hard leases that are more than half over. A lease is normally renewed after a quarter of its
	// duration (see docs/internals/rules), so these have missed a renewal.
	Overdue int
	// OverdueLeft is the time left on the overdue lease that expires first.
	OverdueLeft time.Duration
	// Warnings counts the warnings on active runs, keyed by reason.
	Warnings map[string]int
}

// LeaseGauges summarizes all leases, by the cluster's clock.
func (m Costs) LeaseGauges() (g LeaseGauges) {
	g.Warnings = map[string]int{}
	for meter := range billing.Meters.All(m) {
		for _, w := range m.Run(meter.Run).Warnings {
			g.Warnings[w.Reason]++
		}

		if meter.Node == "" { // skip external runs, which run outside the cluster and have no lease in their meter
			continue
		}
		if !meter.Lease.IsDeadline {
			g.Soft++
			continue
		}
		g.Hard++

		left := meter.Lease.PaidUntil.Sub(m.at)
		overdue := 2*left.Milliseconds() < meter.Lease.GrantedMS
		if overdue {
			if g.Overdue == 0 || left < g.OverdueLeft {
				g.OverdueLeft = left
			}
			g.Overdue++
		}
	}
	return g
}
