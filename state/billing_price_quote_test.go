package state

import (
	"testing"

	"berth/model"
	"berth/state/billing"
)

func TestNotesOnPrices(t *testing.T) {
	tx := scratch(t)()
	billing.Prices.Put(tx, &model.Price{Resource: "cpu", Amount: 10})
	run := *tx.view().Run("r1")
	note := func(rate int64) string {
		run.Rate = rate
		return tx.view().Costs(tx.at).limitGap(&run)
	}
	expectEqual(t, "free run", note(0), "started before pricing was set up; not billed until restarted")
	expectEqual(t, "present price", note(10), "")
	billing.Prices.Put(tx, &model.Price{Resource: "gpu", GPUType: "*", Amount: 1})
	expectEqual(t, "free GPUs", note(10), "started before the GPU price was set; GPUs aren't billed until the next restart")

	changeRow(tx, workspaces, "w0", func(w *model.Workspace) { w.Limits.DailyBudget = new(int64(5)) })
	for seconds, isBudgetFirst := range map[int64]bool{0: true, 60: false, 24 * 3600: true} {
		expectEqual(t, seconds, len(tx.view().Costs(tx.at).ShortfallsWith(run.Workspace, run.User, billing.NewDemand(10, seconds))) > 0, isBudgetFirst)
	}
}
