package state

import (
	"cmp"
	"time"

	"berth/model"
	"berth/state/billing"
)

// RenewLeases answers a heartbeat of a node: it charges the node's runs for the time that they have run, and renews
// their leases, as far as the budgets pay. A lease is the prepaid time that a run may live without contact to the
// cluster. The runs are ordered by the end of their leases, and then by id: earlier runs get money first.
type RenewLeases struct {
	Node  string              `cbor:"1,keyasint"`
	Stamp model.BootTimestamp `cbor:"2,keyasint"` // of the heartbeat
	Runs  []model.RunLifetime `cbor:"3,keyasint"`
}

func (c *RenewLeases) apply(t *entryTx) error {
	node := nodes.Get(t, "id", c.Node)
	if node == nil || node.Stamp.BootID != c.Stamp.BootID {
		return model.Errorf(model.CodeConflict, "stale heartbeat from boot %s: node %s has since rebooted", c.Stamp.BootID, c.Node)
	}

	type renewal struct{ before, after *billing.Meter }
	var limited []renewal // of the runs that a budget may end
	t.books().RenewLeases(c.Node, c.Stamp, c.Runs, func(before, after *billing.Meter) {
		if after.Rate > 0 && (before.Lease.IsDeadline || after.Lease.IsDeadline) {
			limited = append(limited, renewal{before, after})
		}
	})

	t.flushBooks()
	money := t.view().Costs(t.at)
	for _, m := range limited {
		t.runs.warnOfBudgets(money, m.before, m.after)
	}
	return nil
}

// ExpireLeases ends runs on unreachable nodes after their leases have ended by the clock of
// the leader.
type ExpireLeases struct {
	Term uint64         `cbor:"1,keyasint"` // of the leader that proposes the command
	Runs []ExpiredLease `cbor:"2,keyasint"`
}

// ExpiredLease names a run and the Lease.GrantNumber that has expired. If the lease was renewed since, the number
// differs and the run goes on.
type ExpiredLease struct {
	Run   string `cbor:"1,keyasint"`
	Grant uint64 `cbor:"2,keyasint"`
}

func (c *ExpireLeases) apply(t *entryTx) error {
	if c.Term != t.term {
		return model.Errorf(model.CodeConflict, "ignoring lease expiry from a previous leader (term %d, now %d)", c.Term, t.term)
	}

	for _, e := range c.Runs {
		run := runs.Get(t, "id", e.Run)
		if lease := t.view().ExpirableLease(e.Run); lease == nil || lease.GrantNumber != e.Grant || nodes.Get(t, "id", run.Node).Reachable {
			continue
		}
		t.runs.end(run, model.PhaseLost, model.ReasonLeaseExpired,
			"terminated because node "+nodeName(t, run.Node)+" was unreachable for too long")
	}
	return nil
}

// ExpirableLease returns a run's lease if the leader may declare the run lost when it ends, and nil otherwise.
//
// The node must have confirmed the deadline, or the run could still be alive. And a job may have finished in time, which
// only its node knows. So the cluster waits for the node, unless the job is being stopped or is set to fail over.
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

// OfflineDeadline returns when a node will stop an active or unsettled run without being told to: at the end of its lease or its max
// duration. It returns the zero time if neither is certain.
func (v View) OfflineDeadline(run *model.Run) (end time.Time) {
	if !run.IsEndPostponed {
		end = run.LatestEnd()
	}
	m := cmp.Or(billing.Meters.Get(v, run.ID), billing.Unsettled.Get(v, "id", run.Node, run.ID))
	if m != nil && m.DeadlineConfirmed && m.Lease.IsDeadline {
		return earliestKnown(m.Lease.PaidUntil, end)
	}
	return end
}

// LeaseIndex returns the index of the entry that last changed the deadline of an active run,
// and 0 for other runs.
func (v View) LeaseIndex(run string) uint64 {
	if m := billing.Meters.Get(v.txn, run); m != nil {
		return m.LeaseIndex
	}
	return 0
}

// LeaseGauges count the leases of active runs.
type LeaseGauges struct {
	Hard, Soft int // number of leases at whose end the node stops the run, and of all other leases
	// Overdue counts the hard leases of which more than half the duration has passed. A lease is normally renewed after
	// a quarter of its duration (docs/internals/rules), so these leases have missed a renewal.
	Overdue     int
	OverdueLeft time.Duration  // of the overdue lease that ends first
	Warnings    map[string]int // on active runs, by reason
}

// LeaseGauges returns the gauges of all leases, by the cluster's clock.
func (m Costs) LeaseGauges() (g LeaseGauges) {
	g.Warnings = map[string]int{}
	for meter := range billing.Meters.All(m) {
		for _, w := range m.Run(meter.Run).Warnings {
			g.Warnings[w.Reason]++
		}

		left := meter.Lease.PaidUntil.Sub(m.at)
		switch {
		case meter.Node == "": // a program outside of berth (external run), whose lease isn't in the meter
		case !meter.Lease.IsDeadline:
			g.Soft++
		case 2*left.Milliseconds() >= meter.Lease.GrantedMS:
			g.Hard++
		default:
			g.Hard++
			if g.Overdue == 0 || left < g.OverdueLeft {
				g.OverdueLeft = left
			}
			g.Overdue++
		}
	}
	return g
}
