package state

import (
	"testing"

	"berth/model"
)

// New workspaces get only defaults that their plan allows, and no limit can be negative.
func TestDefaultsOfPlans(t *testing.T) {
	w := newWorld(t)
	w.play("init")
	root := Caller{Principal: "root", Role: model.RoleClusterAdmin}
	if res := w.apply(&UpdateCluster{Limits: model.LimitChanges{MaxConcurrentRuns: some(int64(-1))}}, root); res.Err == nil {
		t.Error("a negative limit of the cluster was taken")
	}
	c := &UpdateCluster{}
	c.Defaults.MaxConcurrentRuns, c.Defaults.UserDailyBudget = some(int64(5)), some(int64(1))
	w.apply(c, root)
	for plan, want := range map[model.Plan]int64{model.PlanBasic: 3, model.PlanPro: 5} {
		w.apply(&CreateWorkspace{ID: string(plan), Name: ptr(string(plan)), Plan: plan}, root)
		l := w.store.View().Workspace(string(plan)).Limits
		if *l.MaxConcurrentRuns != want || (l.UserDailyBudget == nil) != (plan == model.PlanBasic) {
			t.Errorf("plan %s began with %+v", plan, l)
		}
	}
}

// The owner of a workspace may set each limit up to its ceiling.
func TestCeilings(t *testing.T) {
	w := newWorld(t)
	w.play("init\n\nworkspace w1 name=team plan=scale\n\nmember w1 olga role=owner\n\nupdate w1 most-daily=5 most-user-daily=4 most-max=3")
	olga := Caller{Principal: "olga", Role: model.RoleMember}
	for _, c := range []struct {
		cmd   UpdateWorkspace
		valid bool
	}{
		{UpdateWorkspace{Limits: model.LimitChanges{DailyBudget: some[int64](5_000_000)}}, true},
		{UpdateWorkspace{Limits: model.LimitChanges{DailyBudget: some[int64](5_000_001)}}, false},
		{UpdateWorkspace{Limits: model.LimitChanges{UserDailyBudget: some[int64](4_000_000)}}, true},
		{UpdateWorkspace{Limits: model.LimitChanges{UserDailyBudget: some[int64](4_000_001)}}, false},
		{UpdateWorkspace{Limits: model.LimitChanges{MaxConcurrentRuns: some(int64(3))}}, true},
		{UpdateWorkspace{Limits: model.LimitChanges{MaxConcurrentRuns: some(int64(4))}}, false},
		{UpdateWorkspace{Limits: model.LimitChanges{DailyBudget: model.Optional[int64]{Set: true}}}, false},
	} {
		c.cmd.ID = "w1"
		if res := w.apply(&c.cmd, olga); (res.Err == nil) != c.valid {
			t.Errorf("%+v: %v", c.cmd, res.Err)
		}
	}
}

// The spending limit can be lowered to the spent and reserved money, not below.
func TestSpendingLimitAtTheUsedMoney(t *testing.T) {
	w := newWorld(t)
	w.play("init\n\nworkspace w1 name=team\n\nupdate w1 spending=100\n\nexternal x1 in=w1\n\nstep s1 of=x1 estimate=3.60")
	root := Caller{Principal: "root", Role: model.RoleClusterAdmin}
	for _, c := range []struct {
		amount int64
		valid  bool
	}{{3_599_999, false}, {3_600_000, true}} {
		if res := w.apply(&UpdateWorkspace{ID: "w1", Limits: model.LimitChanges{SpendingLimit: some(c.amount)}}, root); (res.Err == nil) != c.valid {
			t.Errorf("spending limit %d with 3600000 used: %v", c.amount, res.Err)
		}
	}
}
