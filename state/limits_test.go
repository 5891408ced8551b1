package state

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/model"
)

// The lower of the workspace's own limit and the plan's limit counts.
func TestMonthlyLimit(t *testing.T) {
	for _, c := range []struct {
		plan      model.Plan
		own, want *int64
	}{
		{model.PlanBasic, nil, ptr[int64](1_000)}, {model.PlanBasic, ptr[int64](10), ptr[int64](10)}, {model.PlanBasic, ptr[int64](5_000), ptr[int64](1_000)},
		{model.PlanPro, nil, ptr[int64](50_000)}, {model.PlanScale, nil, nil}, {model.PlanScale, ptr[int64](7), ptr[int64](7)},
	} {
		w := &model.Workspace{Plan: c.plan}
		w.Limits.MonthlyRuns = c.own
		if diff := cmp.Diff(c.want, monthlyLimit(w)); diff != "" {
			t.Errorf("plan %s: %s", c.plan, diff)
		}
	}
}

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

// One more run may start below the limits of the workspace and of the cluster, not at a limit.
func TestConcurrencyAtTheLimit(t *testing.T) {
	w := newWorld(t)
	w.play("init\n\ncluster-set max=7")
	limited := &model.Workspace{ID: "w1"}
	limited.Limits.MaxConcurrentRuns = ptr[int64](5)
	isDenied := func(own, all int64) bool {
		return checkActiveLimits(w.store.View().txn, limited, "anna", RunTotals{Runs: 1}, func(s RunScope) RunTotals {
			return map[RunScope]RunTotals{{Workspace: "w1"}: {Runs: own}, {}: {Runs: all}}[s]
		}) != nil
	}
	for _, c := range []struct {
		own, all int64
		isDenied bool
	}{{4, 4, false}, {5, 5, true}, {0, 6, false}, {0, 7, true}} {
		if isDenied(c.own, c.all) != c.isDenied {
			t.Errorf("%d runs of 5, %d of 7 in the cluster: denied is %v", c.own, c.all, !c.isDenied)
		}
	}
	w.play("cluster-set max=none")
	if isDenied(0, 1000) {
		t.Error("a run is denied without a limit of the cluster")
	}
}

// The owner of a workspace may set each limit up to its ceiling.
func TestCeilings(t *testing.T) {
	w := newWorld(t)
	w.play("init\n\nworkspace w1 name=team plan=scale\n\nmember w1 olga role=owner\n\nupdate w1 most-daily=5 most-user-daily=4 most-max=3")
	olga := Caller{Principal: "olga", Role: model.RoleMember}
	for _, c := range []struct {
		cmd     UpdateWorkspace
		isValid bool
	}{
		{UpdateWorkspace{Limits: model.LimitChanges{DailyBudget: some[int64](5_000_000)}}, true}, {UpdateWorkspace{Limits: model.LimitChanges{DailyBudget: some[int64](5_000_001)}}, false},
		{UpdateWorkspace{Limits: model.LimitChanges{UserDailyBudget: some[int64](4_000_000)}}, true}, {UpdateWorkspace{Limits: model.LimitChanges{UserDailyBudget: some[int64](4_000_001)}}, false},
		{UpdateWorkspace{Limits: model.LimitChanges{MaxConcurrentRuns: some(int64(3))}}, true}, {UpdateWorkspace{Limits: model.LimitChanges{MaxConcurrentRuns: some(int64(4))}}, false},
		{UpdateWorkspace{Limits: model.LimitChanges{DailyBudget: model.Optional[int64]{Set: true}}}, false},
	} {
		c.cmd.ID = "w1"
		if res := w.apply(&c.cmd, olga); (res.Err == nil) != c.isValid {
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
		amount  int64
		isValid bool
	}{{3_599_999, false}, {3_600_000, true}} {
		if res := w.apply(&UpdateWorkspace{ID: "w1", Limits: model.LimitChanges{SpendingLimit: some(c.amount)}}, root); (res.Err == nil) != c.isValid {
			t.Errorf("spending limit %d with 3600000 used: %v", c.amount, res.Err)
		}
	}
}

// A lease is overdue when less than half of the grant is left.
func TestOverdueLeases(t *testing.T) {
	w := newWorld(t)
	w.play("init\n\nreport n1 facts ready\n\nprice cpu=1\n\nupdate w0 daily=100\n\ncreate i1 run=r1 on=n1")
	v := w.store.View()
	paidUntil := v.Meter("r1").Lease.PaidUntil
	for left, overdue := range map[time.Duration]int{30 * time.Minute: 0, 30*time.Minute - time.Millisecond: 1} {
		if g := v.Money(paidUntil.Add(-left)).LeaseGauges(); g.Hard != 1 || g.Overdue != overdue || overdue == 1 && g.OverdueLeft != left {
			t.Errorf("%s of an hour left: %+v", left, g)
		}
	}
}

func TestIdleWarningsAreCounted(t *testing.T) {
	w := newWorld(t)
	w.play("init\n\nreport n1 facts ready\n\ncreate i1 idle=300 run=r1 on=n1\n\nreport n1 run=r1:running\n\nreport n1 idle=r1")
	if g := w.store.View().Money(w.store.View().At()).LeaseGauges(); g.Warnings[model.ReasonIdle] != 1 {
		t.Errorf("%+v", g)
	}
}
