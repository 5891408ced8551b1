package state

import (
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
		return model.Errorf(model.CodeConflict, "the heartbeat is of boot %s, but node %s has another boot now", c.Stamp.BootID, c.Node)
	}
	var limited [][2]*billing.Meter // before and after the renewal
	t.books().RenewLeases(c.Node, c.Stamp, c.Runs, func(before, after *billing.Meter) {
		if after.Rate > 0 && (before.Lease.IsDeadline || after.Lease.IsDeadline) {
			limited = append(limited, [2]*billing.Meter{before, after})
		}
	})
	t.flushBooks()
	money := t.view().Money(t.at)
	for _, m := range limited {
		t.runs.warnOfBudgets(money, m[0], m[1])
	}
	return nil
}

// warnOfBudgets warns the owner of a run that a budget ends the run. The first warning comes model.BudgetWarningTime
// before the expected end. The second warning has the exact end, and comes when the lease isn't renewed.
func (t runRules) warnOfBudgets(money Money, before, after *billing.Meter) {
	switch after.DenialCode {
	case before.DenialCode:
		t.moveWarning(after.Run, after.Lease.PaidUntil)
	case "":
		t.setWarning(after.Run, nil)
	default:
		n := *runs.Get(t, "id", after.Run)
		n.Warning, n.IsBudgetEndAnnounced = &model.Warning{Reason: string(after.DenialCode), EndsAt: after.Lease.PaidUntil, Message: after.DenialMessage}, true
		t.putWarned(&n, money.BudgetWarning(&n, callerOf(&n)), "")
	}
	if after.DenialCode != "" {
		return
	}
	left := 3 * model.BudgetWarningTime
	if all := money.ShortfallsOf(after.Run); len(all) > 0 {
		left = all[0].EndsAt.Sub(t.at)
	}
	switch n := *runs.Get(t, "id", after.Run); {
	case !n.IsBudgetEndAnnounced && left <= model.BudgetWarningTime:
		n.IsBudgetEndAnnounced = true
		t.putWarned(&n, money.BudgetWarning(&n, callerOf(&n)), "")
	case n.IsBudgetEndAnnounced && left > 2*model.BudgetWarningTime: // a forecast that moves a little causes no second event
		n.IsBudgetEndAnnounced = false
		t.put(&n)
	}
}

// callerOf returns the user of a run as a caller with the role that the user has as a member of the workspace.
func callerOf(run *model.Run) Caller { return Caller{Principal: run.User, Role: model.RoleMember} }

// setWarning sets the warning of a run, or removes the warning with nil.
func (t runRules) setWarning(run string, w *model.Warning) {
	n := *runs.Get(t, "id", run)
	n.Warning = w
	t.putWarned(&n, w, "its lease is renewed again")
}

// putWarned writes a run with a changed warning, and tells the users. w is nil if the warning was removed, for the
// reason in why.
func (t runRules) putWarned(n *model.Run, w *model.Warning, why string) {
	t.put(n)
	if w == nil {
		t.addEventOf("run.renewed", n, "", why)
		return
	}
	message := "it ends at " + w.EndsAt.Format("2006-01-02 15:04:05 UTC") + ": " + w.Message
	if w.Fix != "" {
		message += "; to keep it running: " + w.Fix
	}
	t.addEventOf("run.ends_soon", n, w.Reason, message)
}

// moveWarning changes the end that the warning of a budget announces. Without such a warning, moveWarning does nothing.
func (t runRules) moveWarning(run string, end time.Time) {
	old := runs.Get(t, "id", run)
	if !old.Warning.IsOfBudget() || !end.After(old.Warning.EndsAt) {
		return
	}
	n, w := *old, *old.Warning
	w.EndsAt = end
	n.Warning = &w
	t.put(&n)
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
		return model.Errorf(model.CodeConflict, "the leader of term %d found the leases expired, but this is term %d: the present leader must wait for their end again", c.Term, t.term)
	}
	for _, e := range c.Runs {
		m := billing.Meters.Get(t, e.Run)
		if m == nil || m.Node == "" || m.Lease.GrantNumber != e.Grant || !m.DeadlineConfirmed || nodes.Get(t, "id", m.Node).Reachable {
			continue
		}
		t.runs.end(runs.Get(t, "id", e.Run), model.PhaseLost, model.ReasonLeaseExpired,
			"node "+nodeName(t, m.Node)+" is unreachable and the lease is over: the node has ended the run")
	}
	return nil
}

// SetReachable notes whether the leader receives heartbeats from a node.
type SetReachable struct {
	Node      string `cbor:"1,keyasint"`
	Reachable bool   `cbor:"2,keyasint,omitempty"`
}

func (c *SetReachable) apply(t *entryTx) error {
	old := nodes.Get(t, "id", c.Node)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "there is no node %.40q", c.Node)
	}
	if old.Reachable == c.Reachable {
		return nil
	}
	n := *old
	n.Reachable, n.Since, n.ModifyIndex = c.Reachable, t.at, t.index
	nodes.Put(t, &n)
	e := model.Event{Type: "node.reachable", Object: n.ID, Node: n.ID, Message: "node " + n.Name + " is reachable again"}
	if !c.Reachable {
		e.Type, e.Reason = "node.unreachable", model.ReasonNodeUnreachable
		e.Message = "node " + n.Name + " is unreachable: its runs go on, runs with a lease until the lease ends"
	}
	t.addEvent(e)
	t.runs.advanceGangs(n.ID)
	return nil
}

// Meter returns the lease and the money of an active run, nil for other runs.
func (v View) Meter(run string) *model.RunMetering {
	m := billing.Meters.Get(v.txn, run)
	if m == nil {
		return nil
	}
	return &model.RunMetering{Lease: new(m.Lease), Cost: m.Spent(), ChargedMS: m.ChargedMS, GrantedMS: m.GrantedMS,
		Reserved: m.Reserved(), DeadlineConfirmed: m.DeadlineConfirmed, Unused: m.UnusedTime(), BrokenReason: m.ExplainBrokenTime()}
}

// LeaseIndex returns the index of the entry that last changed the deadline of an active run,
// and 0 for other runs.
func (v View) LeaseIndex(run string) uint64 {
	if m := billing.Meters.Get(v.txn, run); m != nil {
		return m.LeaseIndex
	}
	return 0
}

// WithMeter returns a run for the API. An active run gets its cost until now, and gets its
// lease if the lease is a deadline.
func (v View) WithMeter(run *model.Run, now time.Time) *model.Run {
	m := billing.Meters.Get(v, run.ID)
	if m == nil {
		return run
	}
	n := *run
	n.ChargedMS, _ = estimateLifetime(v, m, now)
	n.Cost, n.Unused, n.BrokenReason = m.Spent()+m.Cost(m.ChargedMS, n.ChargedMS), m.UnusedTime(), m.ExplainBrokenTime()
	if m.Lease.IsDeadline {
		n.Lease = new(m.Lease)
	}
	return &n
}

// estimateLifetime returns the time that a run would be charged for if its node reported now, in ms, and by how much
// the cost grows, in micro-USD an hour. Nodes report the lifetime only every quarter of a lease.
func estimateLifetime(v View, m *billing.Meter, now time.Time) (lifetime, rate int64) {
	run := v.Run(m.Run)
	if run.Times.Running.IsZero() || run.Kind == model.KindExternal {
		return m.ChargedMS, 0
	}
	from := run.Times.Running
	if d := UnchargedGPU(v, run); d != nil {
		return m.EstimateLifetime(from, d.FaultySince), 0
	}
	for _, a := range run.Devices {
		if d := v.Device(a.UUID); d != nil && m.BrokenReason != "" && d.Since.After(from) { // the GPU may have been broken until then
			from = d.Since
		}
	}
	if lifetime = m.EstimateLifetime(from, effectiveTime(v, now)); lifetime == m.GrantedMS {
		return lifetime, 0
	}
	return lifetime, m.Rate
}

// UnchargedCost returns what a run has cost since its latest charge, in micro-USD, and by how much the cost grows an hour.
// Both are 0 unless the run is active.
func UnchargedCost(v View, run string, now time.Time) (cost, rate int64) {
	m := billing.Meters.Get(v, run)
	if m == nil {
		return 0, 0
	}
	lifetime, rate := estimateLifetime(v, m, now)
	return m.Cost(m.ChargedMS, lifetime), rate
}

// LiveMoney is like View.Money, but all sums contain the time of the active runs until now. The charges are made in a
// private copy of the state, so the ledger stays as it is. LiveMoney reads all active runs.
func LiveMoney(v View, now time.Time) Money {
	live := View{txn: v.txn.Fork(), db: v.db}
	books := billing.Open(live, live.txn, effectiveTime(v, now), v.Index())
	for m := range billing.Meters.All(v) {
		lifetime, _ := estimateLifetime(v, m, now)
		books.Charge(m.Run, lifetime, m.Unused)
	}
	books.Flush()
	return live.Money(now)
}
