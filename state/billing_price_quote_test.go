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
	note := func() string { return tx.view().Costs(tx.at).limitGap(&run) }
	expectEqual(t, "the leader is about to apply the price", note(), "")
	changeRow(tx, clusters, "cluster", func(c *model.Cluster) { c.Version = 1 })
	expectEqual(t, "during an upgrade", note(), "started before a price was set; that price applies once all nodes are upgraded")

	changeRow(tx, workspaces, "w0", func(w *model.Workspace) { w.Limits.DailyBudget = new(int64(5)) })
	for seconds, isBudgetFirst := range map[int64]bool{0: true, 60: false, 24 * 3600: true} {
		expectEqual(t, seconds, len(tx.view().Costs(tx.at).ShortfallsWith(run.Workspace, run.User, billing.NewDemand(10, seconds))) > 0, isBudgetFirst)
	}
}
