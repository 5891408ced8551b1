package state

import (
	"errors"
	"fmt"
	"time"

	"pgregory.net/rapid"

	"berth/model"
	"berth/state/billing"
)

// claimMoney lets a member who is neither owner nor admin reservation create and report as much money as possible for
// an external run, under a budget.
func (m *modelRun) claimMoney(t *rapid.T) {
	ws, eve := oneOf(t, m.workspaceIDs()), Caller{Principal: "eve", Role: model.RoleMember}
	root := Caller{Principal: "root", Role: model.RoleClusterAdmin}
	m.do(t, &SetMember{Workspace: ws, User: "eve", Role: model.RoleMember, New: m.view().Member(ws, "eve") == nil}, root)
	in, today := m.view().Costs(time.Time{}), model.DayOf(unixMicro(m.now+m.skew))
	more := one(t, []int64{2, 1_000_003, 300_000_000}, "budget")
	all, own := in.DailyTotals(billing.ClusterLevel, "", "", today), in.DailyTotals(billing.WorkspaceLevel, ws, "", today)
	if coin.Draw(t, "of the cluster") {
		m.do(t, &UpdateCluster{Limits: model.LimitChanges{DailyBudget: some(all.Spent + all.Reserved + more)}}, root)
	} else {
		m.do(t, &UpdateWorkspace{ID: ws, Limits: model.LimitChanges{DailyBudget: some(own.Spent + own.Reserved + more)}}, root)
	}
	run := m.newID(t, "r", m.runIDs())
	claim := func(cmd Command) {
		before := m.view()
		m.do(t, cmd, eve)
		if err := leavesHalf(before, m.view(), ws); err != nil {
			t.Fatalf("%T: %v", cmd, err)
		}
	}
	claim(&StartExternal{Run: run, Workspace: ws})
	for i := range 1 + upTo(t, 4, "steps") {
		id := fmt.Sprint("s", i)
		claim(&StartStep{ID: id, Run: run, Model: "gpt", Estimate: one(t, []int64{0, 1, more / 4, more / 2, more}, "estimate")})
		if rarely(t, "late") {
			m.now += 3600e6
			m.do(t, &Tick{}, Caller{Role: model.RoleSystem})
		}
		if rarely(t, "run ends first") {
			m.do(t, &EndExternal{Run: run, Phase: model.PhaseFailed}, eve)
		}
		cost := one(t, []int64{0, more / 4, more, model.MaxUnexpectedCost, model.MaxUnexpectedCost + 1, model.MaxStepCost}, "cost")
		claim(&EndStep{ID: id, Run: run, Cost: &cost})
	}
	m.do(t, &EndExternal{Run: run, Phase: model.PhaseSucceeded}, eve)
	if !rarely(t, "keep the budget") {
		m.liftBudgets(t, ws)
	}
}

// leavesHalf requires that a request of the member eve leaves at least half of what is left of a shared budget
// to the others.
func leavesHalf(before, after View, workspace string) error {
	w, day := after.Workspace(workspace), model.DayOf(after.At())
	if w == nil {
		return nil
	}
	check := func(limit *int64, level, claims billing.Level, workspace, user string) error {
		was, is := before.Costs(after.At()), after.Costs(after.At())
		all, old, now := is.DailyTotals(level, workspace, "", day), was.DailyTotals(claims, workspace, user, day), is.DailyTotals(claims, workspace, user, day)
		if limit != nil && now.External > old.External && now.External > *limit-all.Spent-all.Reserved {
			return fmt.Errorf("I24: claims of %d became %d, more than is left of %d: %+v", old.External, now.External, *limit, all)
		}
		return nil
	}
	return errors.Join(check(w.Limits.DailyBudget, billing.WorkspaceLevel, billing.UserLevel, workspace, "eve"),
		check(after.Cluster().Limits.DailyBudget, billing.ClusterLevel, billing.ClusterLevel, "", ""))
}
