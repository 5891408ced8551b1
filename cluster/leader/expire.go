package leader

import (
	"context"
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A lease is the time that a run may continue without contacting the cluster, after which its node kills it. A grant is
// the run's first lease or a renewal. This file decides when the leader can be sure that a run on an unreachable node
// is dead, and expires its lease.

// killMargin is how much longer the leader waits after a lease has ended. It covers the time from SIGKILL until the
// last process exits, plus a round trip to the node.
const killMargin = 15 * time.Second

// driftDivisor bounds clock drift: during a lease, two clocks drift apart by at most the lease's duration divided by
// driftDivisor. The node's clock may be slow and the leader's fast, each by 500 ppm.
const driftDivisor = 1_000_000 / (2 * 500)

// maxExpiriesPerEntry limits the number of leases expired in one Raft log entry.
const maxExpiriesPerEntry = 256

// expiryWait returns how long after first seeing a grant the leader waits before it declares the run lost.
//
// The wait is the granted time, which started before the grant was applied, plus killMargin and the drift of both
// clocks. After that, none of the run's processes can be alive unless the node received a later grant. This assumes
// that the clocks are accurate to 500 ppm and that the host wasn't suspended.
func expiryWait(lease *model.Lease) time.Duration {
	granted := time.Duration(lease.GrantedMS) * time.Millisecond
	return granted + killMargin + granted/driftDivisor
}

// grant is the latest grant of a run's lease that the leader has seen in this term.
type grant struct {
	number    uint64        // the lease's GrantNumber
	expiresAt time.Duration // on this server's boot clock
}

// observeGrants updates and returns the grants of a node's expirable leases, keyed by run ID. The wait for a grant to
// expire starts when it's first seen here, which is always after its log entry was applied.
//
// A lease is expirable only if the node has confirmed that it will enforce the deadline. Without that confirmation, the
// run might still be alive.
func (m *leaseManager) observeGrants(view state.View, node string, now time.Duration) map[string]grant {
	previous := m.grants[node]
	grants := map[string]grant{}
	for run := range view.NodeRuns(node) {
		lease := view.ExpirableLease(run.ID)
		if lease == nil {
			continue
		}

		g, ok := previous[run.ID]
		if !ok || g.number != lease.GrantNumber {
			g = grant{number: lease.GrantNumber, expiresAt: now + m.expiryWait(lease)}
		}
		grants[run.ID] = g
	}

	m.grants[node] = grants
	return grants
}

// expireLeases stops the runs on unreachable nodes whose leases have expired, and returns the time until it should be
// called again. If a run survives the proposed command, its expiry is proposed again after unreachableAfter.
func (m *leaseManager) expireLeases(ctx context.Context, now time.Duration) (next time.Duration, err error) {
	next = noTimeout
	view := m.cluster.View()
	cmd := &state.ExpireLeases{Term: m.term}
	for node := range view.Nodes() {
		if node.Reachable {
			// Note the node's grants once, at the beginning of the term, so that their wait starts right away. The
			// node may have failed along with the last leader, and still be listed as reachable.
			if m.grants[node.ID] == nil {
				m.observeGrants(view, node.ID, now)
			}
			continue
		}

		grants := m.observeGrants(view, node.ID, now)
		for run := range view.NodeRuns(node.ID) { // unlike ranging over grants, this has a fixed order
			g, ok := grants[run.ID]
			if !ok {
				continue
			}

			switch {
			case g.expiresAt > now:
				next = min(next, g.expiresAt-now)
			case len(cmd.Runs) == maxExpiriesPerEntry:
				next = 0 // the entry is full, so come back for the rest right away
			default:
				cmd.Runs = append(cmd.Runs, state.ExpiredLease{Run: run.ID, Grant: g.number})
				// Postpone the grant in m.grants, so that it's only proposed again if the run survives this command.
				grants[run.ID] = grant{number: g.number, expiresAt: now + unreachableAfter}
				next = min(next, unreachableAfter)
			}
		}
	}

	if len(cmd.Runs) == 0 {
		return next, nil
	}

	m.log.Warn("leases expired on unreachable nodes", "runs", len(cmd.Runs))
	if err := m.propose(ctx, cmd); err != nil {
		return 0, fmt.Errorf("expire %s: %w", words.Count(len(cmd.Runs), "lease"), err)
	}
	return next, nil
}
