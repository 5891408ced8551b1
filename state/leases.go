package state

import (
	"cmp"
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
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
		t.withdrawWarning(runs.Get(t, "id", after.Run), model.ReasonAnyBudget, "its lease is renewed again")
	default:
		n := *runs.Get(t, "id", after.Run)
		n.Warnings = n.Warnings.With(model.Warning{Reason: string(after.DenialCode), EndsAt: after.Lease.PaidUntil, Message: after.DenialMessage})
		n.IsBudgetEndAnnounced = true
		t.putWarned(&n, money.BudgetWarning(&n, callerOf(&n)))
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
		t.putWarned(&n, money.BudgetWarning(&n, callerOf(&n)))
	case n.IsBudgetEndAnnounced && left > 2*model.BudgetWarningTime: // a forecast that moves a little causes no second event
		n.IsBudgetEndAnnounced = false
		t.put(&n)
	}
}

// callerOf returns the user of a run as a caller with the role that the user has as a member of the workspace.
func callerOf(run *model.Run) Caller { return Caller{Principal: run.User, Role: model.RoleMember} }

// moveWarning changes the end that the warning of a budget announces. Without such a warning, moveWarning does nothing.
func (t runRules) moveWarning(run string, end time.Time) {
	old := runs.Get(t, "id", run)
	if w := old.Warnings.Of(model.ReasonAnyBudget); w != nil && end.After(w.EndsAt) {
		n := *old
		n.Warnings = n.Warnings.With(model.Warning{Reason: w.Reason, Message: w.Message, EndsAt: end})
		t.put(&n)
	}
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

// HasSeveralNodes reports whether the cluster has another node to which a run could fail over.
func (v View) HasSeveralNodes() bool {
	return memdb.First(nodes.Scan(v.txn, "id")) != nodes.Last(v.txn)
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
// the cost grows, in micro-USD an hour. Runs are charged only once a minute.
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

// An external run is a process that another program runs elsewhere: without a node, devices or an agent. The run counts
// for the limits, and has a lease by the cluster's clock. Only its steps, such as calls of a language model, cost
// money.

// StartExternal asks for an external run. An admitted run is running at once. A denied run
// stays visible for a day, as failed with the denial's code as the reason.
type StartExternal struct {
	Run       string `cbor:"1,keyasint"` // id
	Workspace string `cbor:"2,keyasint"`
	User      string `cbor:"3,keyasint,omitempty"` // empty: the caller
}

func (c *StartExternal) apply(t *entryTx) error {
	w, err := t.requireMember(c.Workspace)
	if err != nil {
		return err
	}
	if c.User != "" {
		if err := model.ValidateUser(c.User); err != nil {
			return err
		}
	}
	if err := t.runs.checkNewID(c.Run); err != nil {
		return err
	}
	if c.User != "" && c.User != t.env.Principal {
		if _, err := t.requireWorkspaceAdmin(c.Workspace); err != nil {
			return err
		}
	}
	run := &model.Run{ID: c.Run, Workspace: w.ID, User: cmp.Or(c.User, t.env.Principal), Kind: model.KindExternal, Attempt: 1,
		Phase: model.PhasePending, Desired: model.RunDesiredRunning, Since: t.at, ExpiresAt: t.at.Add(model.ExternalLease)}
	run.IsUserUnverified = run.User != t.env.Principal && !t.env.isClusterAdmin()
	run.Times.SetPhaseTime(model.PhasePending, t.at)
	t.result.Object, t.result.Run = run.ID, run.ID
	t.claimBooks(run)
	denial := t.admit(admissionRequest{workspace: w, user: run.User, at: t.at, needs: runTotalsOf(&run.Resources), countsWaiting: true})
	if denial = cmp.Or(denial, t.checkExternalRuns(run, w)); denial != nil {
		t.countDenial(w.ID, denial.Code)
		t.skipOutcome = true
		t.runs.setPhase(run, model.PhaseFailed, string(denial.Code), denial.Message)
		return nil
	}
	t.countRun(run)
	t.countExternalRun(run)
	billing.Meters.Put(t, billing.NewMeter(run, nil, billing.Quote{}))
	t.runs.setPhase(run, model.PhaseRunning, "running", "admitted; it runs elsewhere")
	return nil
}

// RenewExternal renews the lease of an external run.
type RenewExternal struct {
	Run string `cbor:"1,keyasint"`
}

func (c *RenewExternal) apply(t *entryTx) error {
	run, err := t.requireExternalRun(c.Run)
	if err != nil {
		return err
	}
	t.result.Object, t.result.Run = run.ID, run.ID
	w := t.workspace(run.Workspace)
	if denial := cmp.Or(checkKillSwitch(t, w), checkArchived(w)); denial != nil {
		return denial
	}
	n := *run
	n.ExpiresAt = t.at.Add(model.ExternalLease)
	t.runs.put(&n)
	return nil
}

// EndExternal reports the end of an external run.
type EndExternal struct {
	Run   string      `cbor:"1,keyasint"`
	Phase model.Phase `cbor:"2,keyasint"` // succeeded or failed
}

func (c *EndExternal) apply(t *entryTx) error {
	run, err := t.requireExternalRun(c.Run)
	if err != nil {
		return err
	}
	if c.Phase != model.PhaseSucceeded && c.Phase != model.PhaseFailed {
		return model.InvalidField("phase", "%.40q is neither succeeded nor failed", c.Phase)
	}
	t.result.Object, t.result.Run = run.ID, run.ID
	t.runs.end(run, c.Phase, string(c.Phase), "reported by "+t.env.Principal)
	return nil
}

// requireExternalRun returns an external run that the caller may change and that hasn't ended.
// The error doesn't tell runs of other workspaces from unknown runs.
func (t *entryTx) requireExternalRun(id string) (*model.Run, error) {
	run := runs.Get(t, "id", id)
	// A deleted workspace counts too: its runs must be able to end.
	if run == nil || run.Kind != model.KindExternal || roleOf(t, t.env.Caller, run.Workspace) == "" {
		return nil, model.Errorf(model.CodeNotFound, "there is no external run %.40q", id)
	}
	if err := checkOwner(t, t.env.Caller, run); err != nil {
		return nil, err
	}
	if run.Phase.IsTerminal() {
		return nil, model.Errorf(model.CodeConflict, "external run %s has ended: it is %s (%s)", id, run.Phase, words.Reason(run.Reason))
	}
	return run, nil
}

// A step is a part of an external run that costs money, such as a call of a language model. The
// program asks for permission before the step, and reports the cost afterwards.

// StartStep asks for permission for a step of an external run. The estimated cost is reserved
// until EndStep, until the run ends, or for model.StepReservation.
type StartStep struct {
	Run      string `cbor:"1,keyasint"`
	ID       string `cbor:"2,keyasint"`
	Model    string `cbor:"3,keyasint"`           // what the step calls: a language model or a tool
	Estimate int64  `cbor:"4,keyasint,omitempty"` // micro-USD
}

func (c *StartStep) apply(t *entryTx) error {
	run, err := t.requireExternalRun(c.Run)
	if err != nil {
		return err
	}
	if err := cmp.Or(model.ValidateModelName(c.Model), model.ValidateRange("estimated_cost_micro_usd", c.Estimate, 0, model.MaxStepCost)); err != nil {
		return err
	}
	w := t.workspace(run.Workspace)
	t.deniedWorkspace = w.ID
	if denial := checkBlocked(t, w, run.User); denial != nil {
		return denial
	}
	m := billing.Meters.Get(t, run.ID)
	if err := checkNewID("step", c.ID, m.FindStep(c.ID)); err != nil {
		return err
	}
	if len(m.Steps) >= model.MaxOpenSteps {
		return model.Errorf(model.CodeConflict, "external run %s has %d open steps, which is the limit: report the cost of finished steps first", run.ID, len(m.Steps))
	}
	// Check the storage quota (checkSpace) now: EndStep may add a ledger entry, and the quota must not refuse it.
	t.grown = append(t.grown, spaceUse{workspace: run.Workspace, user: run.User, kind: spaceRuns})
	t.result.Object, t.result.Run = c.ID, run.ID
	if denial := t.claimBooks(run).StartStep(run.ID, c.ID, c.Model, c.Estimate); denial != nil {
		return denial
	}
	if c.Estimate > 0 && run.StepsExpireAt.IsZero() {
		t.runs.setStepsExpiry(run, t.at.Add(model.StepReservation))
	}
	return nil
}

func (t runRules) setStepsExpiry(run *model.Run, at time.Time) {
	n := *run
	n.StepsExpireAt = at
	t.put(&n)
}

// EndStep reports what a step has used. The cost is charged even if a budget is exhausted or a
// kill switch is on, because the money is already spent. checkReportedCost has the exceptions.
type EndStep struct {
	Run              string `cbor:"1,keyasint"`
	ID               string `cbor:"2,keyasint"`
	Cost             *int64 `cbor:"3,keyasint,omitempty"` // micro-USD; nil: the price of the tokens
	PromptTokens     int64  `cbor:"4,keyasint,omitempty"`
	CompletionTokens int64  `cbor:"5,keyasint,omitempty"`
}

func (c *EndStep) apply(t *entryTx) error {
	run, err := t.requireExternalRun(c.Run)
	if err != nil {
		return err
	}
	if err := c.validate(); err != nil {
		return err
	}
	s := billing.Meters.Get(t, run.ID).FindStep(c.ID)
	if s == nil {
		return model.Errorf(model.CodeNotFound, "external run %s has no open step %.40q: the cost of a step can be reported once", run.ID, c.ID)
	}
	used := model.StepUsage{PromptTokens: c.PromptTokens, CompletionTokens: c.CompletionTokens}
	if c.Cost != nil {
		used.Cost = *c.Cost
	} else if p := billing.ModelPrices.Get(t, "id", s.Model); p != nil {
		used.Cost = p.Cost(c.PromptTokens, c.CompletionTokens)
	}
	if err := t.checkReportedCost(run, s, used.Cost); err != nil {
		return err
	}
	t.result.Object, t.result.Run, t.result.Cost = c.ID, run.ID, used.Cost
	t.books().EndStep(run.ID, s, used)
	return nil
}

// checkReportedCost refuses a cost that is far above the estimate, or that takes more than half of the rest of a shared
// budget. Both limits apply to ordinary members; claimOf has the exceptions for admins. After a refusal, the cost of
// the step can be reported again.
func (t *entryTx) checkReportedCost(run *model.Run, s *billing.Step, cost int64) error {
	most := t.claimBooks(run).MaxCost(s)
	if t.claimOf(run).HalfOfWorkspace {
		most = min(most, model.MaxReportedCost(s.Estimate()))
	}
	if cost <= most {
		return nil
	}
	t.deniedWorkspace = run.Workspace
	t.refusalEvent = &model.Event{Type: "run.cost_refused", Object: run.ID, Workspace: run.Workspace, Run: run.ID, Reason: string(model.CodeCostTooHigh),
		Message: fmt.Sprintf("user %s has reported that a step of external run %s has cost %s, with an estimate of %s: the report was refused",
			t.env.Principal, run.ID, words.ExactMoney(cost), words.ExactMoney(s.Estimate()))}
	return model.Errorf(model.CodeCostTooHigh, "a cost of %s is too high for step %s, whose estimated cost was %s: %s may report up to %s for this step. "+
		"Check the unit of the amount. If the amount is right, ask an owner or admin of the workspace, or a cluster admin, to report the cost",
		words.ExactMoney(cost), s.ID, words.ExactMoney(s.Estimate()), t.env.Principal, words.ExactMoney(most))
}

func (c *EndStep) validate() error {
	return cmp.Or(
		model.ValidateRange("cost_micro_usd", *cmp.Or(c.Cost, new(int64)), 0, model.MaxStepCost),
		model.ValidateRange("prompt_tokens", c.PromptTokens, 0, model.MaxStepTokens),
		model.ValidateRange("completion_tokens", c.CompletionTokens, 0, model.MaxStepTokens),
	)
}
