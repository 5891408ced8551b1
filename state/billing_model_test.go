package state

import (
	"time"

	"pgregory.net/rapid"

	"berth/model"
	"berth/state/billing"
)

// amounts has odd numbers and limits.
var amounts = []int64{0, 1, 1_000_003, 2_500_000, 3_600_000, 10_000_001, 77_777_777, 500_000_000}

// changePrice sets or removes a price. Mostly everything has a price.
func (m *modelRun) changePrice(t *rapid.T) {
	what := one(t, []model.Price{
		{Resource: "gpu", GPUType: "a100"}, {Resource: "gpu", GPUType: "A100-MIG"}, {Resource: "gpu", GPUType: "*"},
		{Resource: "gpu", GPUType: "*", Node: "n2"}, {Resource: "cpu"}, {Resource: "memory", Node: "n1"}, {Resource: "memory"},
		{Resource: "cpu", Node: "n2"}, {Resource: "love"}, {Resource: "gpu", GPUType: "a100", Node: "n9"},
	}, "price of")
	var cmd Command = &SetPrice{Resource: what.Resource, GPUType: what.GPUType, Node: what.Node,
		Amount: one(t, append(amounts, model.MaxRate, -1), "amount")}
	switch upTo(t, 7, "how") {
	case 0:
		cmd = &SetModelPrice{Model: "gpt", Input: one(t, append(amounts, -1), "input"), Output: one(t, amounts, "output")}
	case 1:
		cmd = &RemoveModelPrice{Model: "gpt"}
	case 2:
		cmd = &RemovePrice{Resource: what.Resource, GPUType: what.GPUType, Node: what.Node}
	}
	m.do(t, cmd, m.caller(t, model.RoleClusterAdmin))
	m.priceRuns(t)
}

// priceRuns applies first prices to the active runs, as the leader does.
func (m *modelRun) priceRuns(t *rapid.T) {
	c := &PriceRuns{}
	for _, run := range m.view().UnpricedRuns() {
		r := RunToPrice{Run: run.ID}
		if coin.Draw(t, "heard") {
			r.Reported = &model.RunLifetime{Run: run.ID, LivedMS: m.drawLived(t, run.ID), Unused: m.drawUnused(t, run.ID)}
			r.ReportAgeMS = one(t, []int64{0, 1500, 3600_000, -1}, "age")
		}
		c.Runs = append(c.Runs, r)
	}
	if rarely(t, "any run") {
		c.Runs = append(c.Runs, RunToPrice{Run: oneOf(t, m.runIDs())})
	}

	m.do(t, c, m.caller(t, model.RoleSystem))
	if len(c.Runs) > 0 && coin.Draw(t, "renew") {
		m.beat(t)
	}
}

// changeLimits changes one or more limits of a workspace.
func (m *modelRun) changeLimits(t *rapid.T) {
	id := oneOf(t, m.workspaceIDs())
	switch upTo(t, 7, "how") {
	case 0, 1:
		m.liftBudgets(t, id)
		return
	case 2:
		m.tightenBudget(t)
		return
	}
	c := &UpdateWorkspace{ID: id, OnFault: one(t, []*model.FaultPolicy{nil, new(model.FaultEvict), new(model.FaultObserve), new(model.FaultPolicy)}, "on fault")}
	for range one(t, []int{1, 1, 1, 2, 4}, "changes") {
		m.drawLimit(t, c)
	}
	m.do(t, c, m.caller(t, model.RoleClusterAdmin))
}

// liftBudgets removes all budgets of a workspace, preferably of a workspace where a budget
// denies a renewal.
func (m *modelRun) liftBudgets(t *rapid.T, id string) {
	node := one(t, m.nodes, "node")
	for x := range billing.Meters.All(m.view().txn) {
		if x.DenialCode != "" && coin.Draw(t, "this") {
			id, node = x.Workspace, x.Node
		}
	}
	none := model.Optional[int64]{Set: true}
	m.do(t, &UpdateCluster{KillSwitch: ptr(false), Limits: model.LimitChanges{DailyBudget: none, MonthlyBudget: none}}, m.caller(t, model.RoleClusterAdmin))
	m.do(t, &UpdateWorkspace{ID: id, Limits: model.LimitChanges{DailyBudget: none, UserDailyBudget: none,
		MonthlyBudget: none, SpendingLimit: none}}, m.caller(t, model.RoleClusterAdmin))
	m.now += within(t, 0, 60e6, "minute")
	m.beatOf(t, node)
}

// tightenBudget sets a budget that pays for an active run only for a short time, and continues
// until a renewal is due.
func (m *modelRun) tightenBudget(t *rapid.T) {
	var x *billing.Meter
	for y := range billing.Meters.All(m.view().txn) {
		if y.Rate > 0 && y.Node != "" && (x == nil || coin.Draw(t, "this")) {
			x = y
		}
	}
	if x == nil {
		m.create(t)
		return
	}
	in, today := m.view().Costs(time.Time{}), model.DayOf(unixMicro(m.now+m.skew))
	c, all, by := &UpdateWorkspace{ID: x.Workspace}, &UpdateCluster{}, m.caller(t, model.RoleClusterAdmin)
	near := func(s billing.DailyTotals) model.Optional[int64] {
		return some(min(model.MaxMoney-1, s.Spent+s.Reserved+within(t, 0, x.Rate/8, "more")))
	}
	switch upTo(t, 5, "budget") {
	case 0:
		c.Limits.DailyBudget = near(in.DailyTotals(billing.WorkspaceLevel, x.Workspace, "", today))
	case 1:
		c.Limits.UserDailyBudget = near(in.DailyTotals(billing.UserLevel, x.Workspace, x.User, today))
	case 2:
		a := in.Account(x.Workspace)
		c.Limits.SpendingLimit = near(billing.DailyTotals{Spent: a.GenerationSpent, Reserved: a.GenerationReserved})
	case 3:
		all.Limits.DailyBudget = near(in.DailyTotals(billing.ClusterLevel, "", "", today))
		m.do(t, all, by)
	case 4:
		c.Limits.MonthlyBudget = near(monthTotals(m.view(), billing.WorkspaceLevel, x.Workspace, today))
	case 5:
		all.Limits.MonthlyBudget = near(monthTotals(m.view(), billing.ClusterLevel, "", today))
		m.do(t, all, by)
	}
	m.do(t, c, Caller{Principal: "root", Role: model.RoleClusterAdmin})
	for range upTo(t, 3, "renewals") {
		m.now += within(t, 0, 1800e6, "minutes")
		m.beatOf(t, x.Node)
	}
	if coin.Draw(t, "lift") {
		m.liftBudgets(t, x.Workspace)
	}
}

func (m *modelRun) drawLimit(t *rapid.T, c *UpdateWorkspace) {
	in, today := m.view().Costs(time.Time{}), model.DayOf(unixMicro(m.now+m.skew))
	switch upTo(t, 16, "limit") {
	case 16:
		c.Limits.MaxDuration = model.Optional[int64]{Set: true, Value: one(t, []*int64{nil, new(int64(3600)), new(int64(86400))}, "max duration")}
		c.Limits.IdleTimeout = model.Optional[int64]{Set: true, Value: one(t, []*int64{nil, new(int64(600))}, "idle timeout")}
	case 2:
		s := monthTotals(m.view(), billing.WorkspaceLevel, c.ID, today)
		c.Limits.MonthlyBudget = m.drawBudget(t, s.Spent+s.Reserved)
	case 0, 1:
		s := in.DailyTotals(billing.WorkspaceLevel, c.ID, "", today)
		c.Limits.DailyBudget = m.drawBudget(t, s.Spent+s.Reserved)
	case 3, 4:
		s := in.DailyTotals(billing.UserLevel, c.ID, "alice", today)
		c.Limits.UserDailyBudget = m.drawBudget(t, s.Spent+s.Reserved)
	case 5, 6, 7:
		a := in.Account(c.ID)
		c.Limits.SpendingLimit = m.drawBudget(t, a.GenerationSpent+a.GenerationReserved)
	case 8:
		c.Limits.MonthlyRuns = model.Optional[int64]{Set: true}
		if rapid.Bool().Draw(t, "monthly") {
			c.Limits.MonthlyRuns.Value = ptr(within(t, -1, 30, "runs a month"))
		}
	case 9:
		c.Ceilings = model.LimitChanges{DailyBudget: m.drawBudget(t, 0), UserDailyBudget: m.drawBudget(t, 0)}
		if rapid.Bool().Draw(t, "ceiling of runs") {
			c.Ceilings.MaxConcurrentRuns = some(int64(upTo(t, 8, "most runs")))
		}
	case 10:
		c.Plan = ptr(one(t, []model.Plan{model.PlanBasic, model.PlanPro, model.PlanScale, model.PlanScale,
			model.PlanEnterprise, "gold"}, "plan"))
	case 11:
		c.KillSwitch = ptr(upTo(t, 3, "kill") == 0)
	case 12:
		c.IsDefault = ptr(!rarely(t, "not"))
	case 13:
		c.Retention = &model.Retention{Unit: "hours", Value: one(t, []int{1, 1, 24, 24*model.MaxRetentionDays + 1}, "retention")}
	default:
		m.drawHeldLimit(t, &c.Limits)
	}
}

// drawHeldLimit sets or removes a limit on what runs hold at a time.
func (m *modelRun) drawHeldLimit(t *rapid.T, c *model.LimitChanges) {
	limit := model.Optional[int64]{Set: true}
	if upTo(t, 5, "limited") > 0 {
		limit = some(int64(upTo(t, 12, "most")))
	}
	*one(t, []*model.Optional[int64]{&c.MaxConcurrentRuns, &c.MaxConcurrentRuns, &c.UserConcurrentRuns, &c.GPUs, &c.UserGPUs}, "of") = limit
}

// drawBudget returns no budget, any budget, or a budget near the spent and reserved money.
func (m *modelRun) drawBudget(t *rapid.T, taken int64) model.Optional[int64] {
	switch upTo(t, 15, "budget") {
	case 0, 1, 2, 5, 6, 7:
		return model.Optional[int64]{Set: true}
	case 3:
		return some(one(t, []int64{0, 1, model.MaxMoney, -1}, "odd amount"))
	case 4:
		return some(taken + within(t, -2, 2, "near"))
	}
	return some(taken + one(t, amounts, "more"))
}

func (m *modelRun) changeClusterLimits(t *rapid.T) {
	c := &UpdateCluster{}
	if m.view().Cluster().KillSwitch && coin.Draw(t, "off again") {
		m.do(t, &UpdateCluster{KillSwitch: ptr(false)}, m.caller(t, model.RoleClusterAdmin))
		return
	}
	switch upTo(t, 15, "limit") {
	case 0:
		c.KillSwitch = ptr(true)
	case 1, 2, 8, 9, 10:
		c.KillSwitch = ptr(false)
	case 3, 4:
		s := m.view().Costs(time.Time{}).DailyTotals(billing.ClusterLevel, "", "", model.DayOf(unixMicro(m.now+m.skew)))
		c.Limits.DailyBudget = m.drawBudget(t, s.Spent+s.Reserved)
	case 5:
		m.drawHeldLimit(t, &c.Limits)
	case 6:
		c.Defaults.Plan = ptr(one(t, []model.Plan{model.PlanScale, model.PlanBasic, "gold"}, "plan"))
		c.Defaults.DailyBudget, c.Defaults.UserDailyBudget, c.Defaults.SpendingLimit = m.drawBudget(t, 0), m.drawBudget(t, 0), m.drawBudget(t, 0)
		c.Defaults.MaxConcurrentRuns, c.Defaults.Ceilings.DailyBudget = some(int64(upTo(t, 5, "runs"))), m.drawBudget(t, 0)
	default:
		c.Name = ptr("berth")
	}
	m.do(t, c, m.caller(t, model.RoleClusterAdmin))
}

// changeExternal starts, renews or ends an external run.
func (m *modelRun) changeExternal(t *rapid.T) {
	var live []string
	for r := range m.view().AllRuns() {
		if r.Kind == model.KindExternal && billing.Meters.Get(m.view().txn, r.ID) != nil {
			live = append(live, r.ID)
		}
	}
	which := oneOf(t, live)
	if rarely(t, "any run") {
		which = oneOf(t, m.runIDs())
	}
	if len(live) > 0 && coin.Draw(t, "steps") {
		m.step(t, which)
		return
	}
	var cmd Command
	what := upTo(t, 5, "what")
	if len(live) == 0 && !rarely(t, "none") {
		what = 5
	}
	switch what {
	case 0, 1:
		cmd = &RenewExternal{Run: which}
	case 2:
		cmd = &EndExternal{Run: which, Phase: one(t, []model.Phase{model.PhaseSucceeded, model.PhaseFailed,
			model.PhaseStopped, model.PhaseLost}, "end")}
	default:
		cmd = &StartExternal{Run: m.newID(t, "r", m.runIDs()), Workspace: oneOf(t, m.workspaceIDs()),
			User: one(t, []string{"", "", "alice", "carol"}, "user")}
	}
	m.do(t, cmd, m.caller(t, model.RoleClusterAdmin))
}

// step starts or ends a step of an external run.
func (m *modelRun) step(t *rapid.T, run string) {
	var open []string
	if x := billing.Meters.Get(m.view().txn, run); x != nil {
		for _, s := range x.Steps {
			open = append(open, s.ID)
		}
	}
	cost := one(t, append(amounts, 0, 1, 5_000, model.MaxStepCost+1, -1), "cost")
	var cmd Command = &StartStep{ID: m.newID(t, "s", open), Run: run, Model: one(t, []string{"gpt", "gpt", "mini", "search", ""}, "model"), Estimate: cost}
	if len(open) > 3 || len(open) > 0 && coin.Draw(t, "end") {
		c := &EndStep{ID: oneOf(t, open), Run: run, PromptTokens: one(t, []int64{0, 1, 999_999, model.MaxStepTokens, -1}, "tokens"),
			CompletionTokens: within(t, 0, 5000, "more tokens")}
		if coin.Draw(t, "known cost") {
			c.Cost = &cost
		}
		cmd = c
	}
	m.do(t, cmd, m.caller(t, model.RoleClusterAdmin))
}

// tick sends a Tick, mostly at the time when something is due.
func (m *modelRun) tick(t *rapid.T) {
	const soon = 3 * 24 * 3600e6
	if due := m.view().NextTickAt(); !due.IsZero() && rapid.Bool().Draw(t, "when due") {
		if wait := due.UnixMicro() - m.now - m.skew; wait > 0 && wait < soon {
			m.now += wait
		}
	}
	m.do(t, &Tick{}, m.caller(t, model.RoleSystem))
}

// fold sends a FoldHistory, mostly of runs that history may forget.
func (m *modelRun) fold(t *rapid.T) {
	now := m.now + m.skew
	c := &FoldHistory{Before: now - within(t, 0, 3*24*3600e6, "older")}
	for r := range m.view().FoldableRuns(unixMicro(now)) {
		if rapid.Bool().Draw(t, "this") {
			c.Runs = append(c.Runs, r.ID)
		}
	}
	if upTo(t, 3, "all") == 0 {
		c.Runs = m.runIDs()
	}
	m.do(t, c, m.caller(t, model.RoleSystem))
}
