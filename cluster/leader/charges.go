package leader

import (
	"context"
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// Each heartbeat of a node says how long its runs have lived. To charge a run is to write that time to the replicated
// state, which books the cost.

// chargeInterval is the time between two charges of all runs. Only the leader knows the heartbeats, so a host that
// fails together with the leader leaves at most this time unpaid.
const chargeInterval = time.Minute

const maxChargesPerEntry = 1024

// chargeAll charges the runs of all reachable nodes, if chargeInterval has passed.
func (m *leaseManager) chargeAll(ctx context.Context, now time.Duration) error {
	if now < max(m.startedAt, m.chargedAt)+chargeInterval {
		return nil
	}
	m.chargedAt = now
	return m.charge(ctx, slices.DeleteFunc(slices.Collect(m.cluster.View().Nodes()), func(n *model.Node) bool { return !n.Reachable })...)
}

// charge charges the runs of some nodes up to the latest heartbeats.
func (m *leaseManager) charge(ctx context.Context, nodes ...*model.Node) error {
	var all []model.RunLifetime
	for _, node := range nodes {
		if latest, ok := m.heartbeats.latest(node); ok {
			all = append(all, m.cluster.View().UnchargedRuns(latest.beat)...)
		}
	}

	for runs := range slices.Chunk(all, maxChargesPerEntry) {
		if err := m.propose(ctx, &state.ChargeRuns{Runs: runs}); err != nil {
			return fmt.Errorf("charge %s: %w", words.Count(len(runs), "run"), err)
		}
	}
	return nil
}
