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

// A node's heartbeats say how long each of its runs has been alive. Charging a run writes that time to the replicated
// state, which records the cost.

// chargeInterval is how often all runs are charged. Only the leader sees heartbeats, so if a node and the leader fail
// together, up to this much of each run's time goes unbilled.
const chargeInterval = time.Minute

// maxChargesPerEntry limits the number of runs charged in one Raft log entry.
const maxChargesPerEntry = 1024

// chargeAll charges the runs on all reachable nodes, if chargeInterval has passed since the last time or since the term
// started. now is a reading of this server's boot clock.
func (m *leaseManager) chargeAll(ctx context.Context, now time.Duration) error {
	if now < max(m.startedAt, m.chargedAt)+chargeInterval {
		return nil
	}
	m.chargedAt = now

	var reachable []*model.Node
	for node := range m.cluster.View().Nodes() {
		if node.Reachable {
			reachable = append(reachable, node)
		}
	}
	return m.charge(ctx, reachable...)
}

// charge charges the runs on the given nodes, up to each node's latest heartbeat.
func (m *leaseManager) charge(ctx context.Context, nodes ...*model.Node) error {
	var uncharged []model.RunLifetime
	for _, node := range nodes {
		if latest, ok := m.heartbeats.latest(node); ok {
			uncharged = append(uncharged, m.cluster.View().UnchargedRuns(latest.beat)...)
		}
	}

	for runs := range slices.Chunk(uncharged, maxChargesPerEntry) {
		if err := m.propose(ctx, &state.ChargeRuns{Runs: runs}); err != nil {
			return fmt.Errorf("charge %s: %w", words.Count(len(runs), "run"), err)
		}
	}
	return nil
}
