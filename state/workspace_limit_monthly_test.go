package state

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/model"
)

func TestHalfOfTheMonthlyRuns(t *testing.T) {
	tx := scratch(t)()
	tx.env.Caller = Caller{Principal: "anna", Role: model.RoleMember}
	months.Put(tx, &month{Workspace: "w0", Month: model.Month(tx.at), Runs: 5})
	months.Put(tx, &month{Workspace: "w0", User: "anna", Month: model.Month(tx.at), Runs: 3})
	for limit, allowed := range map[int64]bool{8: false, 9: true} {
		w := changeRow(tx, workspaces, "w0", func(w *model.Workspace) { w.Limits.MonthlyRuns = &limit })
		expectEqual(t, limit, tx.checkExternalRuns(&model.Run{Workspace: "w0", User: "anna"}, w) == nil, allowed)
	}
}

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
