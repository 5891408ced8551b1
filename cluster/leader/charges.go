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
	view := m.cluster.View()
	var beats []model.Heartbeat
	for _, node := range nodes {
		if latest, ok := m.heartbeats.latest(node); ok {
			beats = append(beats, latest.beat)
		}
	}

	startups := slowestStartups(view, beats)
	var uncharged []model.RunLifetime
	for _, beat := range beats {
		uncharged = append(uncharged, view.UnchargedRuns(withGangStartups(view, beat, startups))...)
	}

	for runs := range slices.Chunk(uncharged, maxChargesPerEntry) {
		if err := m.propose(ctx, &state.ChargeRuns{Runs: runs}); err != nil {
			return fmt.Errorf("charge %s: %w", words.Count(len(runs), "run"), err)
		}
	}
	return nil
}

// slowestStartups returns the longest charged startup time among each gang's active ranks, in ms, keyed by gang. A gang
// is a job whose runs, called ranks, start together.
func slowestStartups(view state.View, beats []model.Heartbeat) map[string]int64 {
	slowest := map[string]int64{}
	for _, beat := range beats {
		for _, r := range beat.Runs {
			if r.Unused.StartupMS <= 0 {
				continue
			}
			if run := view.Run(r.Run); run != nil && run.Group != "" && run.Node == beat.Node && run.Phase.IsActive() {
				slowest[run.Group] = max(slowest[run.Group], r.Unused.StartupMS)
			}
		}
	}
	return slowest
}

// withGangStartups returns a heartbeat in which every rank that's ready has the startup time of its gang's slowest
// rank. A node doesn't count the wait for other ranks, because it can't tell what delays them. So a gang pays for all
// of its GPUs while one rank pulls a slow image, and for none while that rank waits for its node.
func withGangStartups(view state.View, beat model.Heartbeat, slowest map[string]int64) model.Heartbeat {
	if len(slowest) == 0 {
		return beat
	}

	beat.Runs = slices.Clone(beat.Runs)
	for i := range beat.Runs {
		r := &beat.Runs[i]
		run := view.Run(r.Run)
		if run == nil {
			continue
		}

		waitsForGang := run.Reason == model.ReasonWaitingForGang || run.Reason == model.ReasonGangConnected
		if waitsForGang || r.LivedMS > 0 {
			r.Unused.StartupMS = max(r.Unused.StartupMS, slowest[run.Group])
		}
	}
	return beat
}
