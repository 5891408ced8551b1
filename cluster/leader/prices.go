package leader

import (
	"context"
	"fmt"
	"slices"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// priceRuns starts charging active runs for the resources that have gotten their first price. Finding them reads every
// active run, so it only looks once per term, and again when the prices have changed.
func (m *leaseManager) priceRuns(ctx context.Context) error {
	view := m.cluster.View()
	cmd := &state.PriceRuns{}
	prices := view.Prices()
	if view.Cluster().Version < cmd.SinceVersion() || slices.Equal(prices, m.appliedPrices) {
		return nil
	}

	for runs := range slices.Chunk(view.UnpricedRuns(), maxChargesPerEntry) {
		cmd = &state.PriceRuns{}
		for _, run := range runs {
			cmd.Runs = append(cmd.Runs, m.withLifetime(view, run))
		}
		if err := m.propose(ctx, cmd); err != nil {
			return fmt.Errorf("apply new prices to %s: %w", words.Count(len(runs), "run"), err)
		}
	}

	m.appliedPrices = prices
	return nil
}

// withLifetime adds what the node's latest heartbeat says about a run, so that the new price starts at the right point.
func (m *leaseManager) withLifetime(view state.View, run *model.Run) state.RunToPrice {
	r := state.RunToPrice{Run: run.ID}
	latest, ok := m.heartbeats.latest(view.Node(run.Node))
	if !ok {
		return r
	}

	i := slices.IndexFunc(latest.beat.Runs, func(l model.RunLifetime) bool { return l.Run == run.ID })
	if i >= 0 {
		r.Reported = &latest.beat.Runs[i]
		r.ReportAgeMS = (m.heartbeats.boottime() - latest.receivedAt).Milliseconds()
	}
	return r
}
