package leader

import (
	"context"
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// killMargin is the fixed time that the leader waits beyond the end of a lease. It covers the time from SIGKILL to the
// end of the last process, and a round trip to the node.
const killMargin = 15 * time.Second

// The duration of a lease divided by driftDivisor is the largest drift between two clocks during the lease: the node's
// clock may be slow and the leader's clock fast, each by 500 ppm.
const driftDivisor = 1_000_000 / (2 * 500)

const maxExpiriesPerEntry = 256

// expiryWait returns how long the leader waits, from when it has first seen a grant, until it declares the run lost. A
// lease is the time that a run may live without contact to the cluster, and a grant is the first lease of a run or a
// renewal. After the wait, no process of the run can live on a node that has received no later grant. The wait is the
// granted time, which began before the grant was applied, plus killMargin, plus the drift of both clocks. Clocks must
// be within 500 ppm, and the host must not have been suspended.
func expiryWait(lease *model.Lease) time.Duration {
	granted := time.Duration(lease.GrantedMS) * time.Millisecond
	return granted + killMargin + granted/driftDivisor
}

// grant is the latest grant of a run's lease that the leader has seen in this term. Only leases whose end the node has
// promised to enforce ("confirmed") can expire: any other run may still be alive.
type grant struct {
	number    uint64
	expiresAt time.Duration // by this server's boot clock
}

// observeGrants reads the leases with confirmed deadlines of a node. The wait for a lease's
// expiry begins when the lease is first seen, which is after its entry was applied.
func (m *leaseManager) observeGrants(view state.View, node string, now time.Duration) map[string]grant {
	old := m.grants[node]
	grants := map[string]grant{}
	for run := range view.NodeRuns(node) {
		lease := view.ExpirableLease(run.ID)
		if lease == nil {
			continue
		}
		g, ok := old[run.ID]
		if !ok || g.number != lease.GrantNumber {
			g = grant{number: lease.GrantNumber, expiresAt: now + m.expiryWait(lease)}
		}
		grants[run.ID] = g
	}

	m.grants[node] = grants
	return grants
}

// expireLeases ends the runs of unreachable nodes whose leases have expired. If the proposed command doesn't end a run,
// the expiry of that run is proposed again after unreachableAfter.
func (m *leaseManager) expireLeases(ctx context.Context, now time.Duration) (next time.Duration, err error) {
	next = noTimeout
	view := m.cluster.View()
	cmd := &state.ExpireLeases{Term: m.term}
	for node := range view.Nodes() {
		if node.Reachable {
			if m.grants[node.ID] == nil { // count from the start of the term: the node may have failed together with the last leader
				m.observeGrants(view, node.ID, now)
			}
			continue
		}

		grants := m.observeGrants(view, node.ID, now)
		for run := range view.NodeRuns(node.ID) { // in the order of the state
			g, ok := grants[run.ID]
			switch {
			case !ok:
			case g.expiresAt > now:
				next = min(next, g.expiresAt-now)
			case len(cmd.Runs) == maxExpiriesPerEntry:
				next = 0
			default:
				cmd.Runs = append(cmd.Runs, state.ExpiredLease{Run: run.ID, Grant: g.number})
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
