package cluster

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"berth/model"
	"berth/state"
)

// currentTimeout is how long Current waits to catch up with the leader.
const currentTimeout = time.Second

// reader returns views (immutable snapshots of the replicated state) that are as fresh as the leader's. A follower
// asks the leader for its applied index and waits for that entry. A leader uses its own state once it's settled,
// meaning that it has applied all entries from earlier terms.
//
// A route is a snapshot of who the leader is. Its client is set only if the leader is another server that this one can
// reach, and its changed channel signals that the route is out of date.
//
// There are two strengths of read. Current is cheap, and falls back to a stale view. Consistent makes the leader verify
// that it hasn't been replaced, and fails if there's no such proof.
type reader struct {
	*lifecycle
	leader   *leaderClient
	raft     *raft.Raft
	fsm      *fsm
	now      func() time.Time
	openedAt time.Time

	settledTerm atomic.Uint64     // the latest term in which this server was a settled leader
	queue       chan chan<- error // requests to verify leadership, drained by serve while this server is the leader

	// These batch a follower's requests for the leader's index.
	indexQueries         indexQueries // for Current, and for rechecking a join request before it's rejected
	verifiedIndexQueries indexQueries // for Consistent
}

func newReader(c *Cluster) *reader {
	r := &reader{
		lifecycle: c.lifecycle,
		leader:    c.leader,
		raft:      c.raft,
		fsm:       c.fsm,
		now:       c.cfg.Now,
		openedAt:  c.openedAt,
		queue:     make(chan chan<- error),
	}

	r.indexQueries.reader = r
	r.verifiedIndexQueries.reader = r
	r.verifiedIndexQueries.verified = true
	return r
}

// Current returns a view at least as fresh as the leader's at the time of the call, so that a client sees its own
// writes through any server. The leader doesn't have to prove its leadership. If no leader answers within a second,
// Current returns this server's view, which may be stale.
func (r *reader) Current(ctx context.Context) state.View {
	r.waitForReplay(ctx)

	// Waiting helps only if there's another server to ask, or if this server is a leader that will soon be settled. A
	// settled leader is already current, and a server that can't reach a leader has nobody to ask.
	route := r.leader.route()
	worthWaiting := route.client != nil || r.isUnsettledLeader(&route)
	if !worthWaiting {
		return r.fsm.view()
	}

	ctx, cancel := context.WithTimeout(ctx, currentTimeout)
	defer cancel()

	route = r.settledRoute(ctx)
	if route.client != nil {
		_ = r.catchUp(ctx, route, &r.indexQueries) // on failure, fall back to a stale view; Status says how stale
	}
	return r.fsm.view()
}

// settledRoute returns the route to the leader. If this server has just become the leader, it first waits until it's
// settled or ctx is canceled.
func (r *reader) settledRoute(ctx context.Context) route {
	route := r.leader.route()
	for r.isUnsettledLeader(&route) {
		if !waitFor(ctx, route.changed, nil) {
			break
		}
		route = r.leader.route()
	}
	return route
}

// isSettledLeader reports whether this server is the leader and has applied everything that earlier leaders
// acknowledged.
func (r *reader) isSettledLeader(route *route) bool {
	return r.leader.isLeader(route) && !r.isUnsettledLeader(route)
}

// isUnsettledLeader reports whether this server is the leader but may not yet have applied everything that earlier
// leaders acknowledged. It isn't the opposite of isSettledLeader: on a follower, both return false.
func (r *reader) isUnsettledLeader(route *route) bool {
	return route.leader == r.leader.nodeID && r.settledTerm.Load() != r.raft.CurrentTerm()
}

// waitForReplay waits until the state includes everything committed before this server started, so that a restart
// never shows readers an older state. It gives up after leaderTimeout, because without a leader nobody knows which
// entries are committed.
func (r *reader) waitForReplay(ctx context.Context) {
	if r.isReady() {
		return
	}

	timeout := time.After(leaderTimeout)
	for {
		route := r.leader.route()
		if route.leader == "" && r.now().Sub(r.openedAt) > leaderTimeout {
			// The server has been up for a while and has no leader, so don't make every read wait.
			return
		}

		select {
		case <-r.ready:
			return
		case <-route.changed:
		case <-timeout:
			return
		case <-ctx.Done():
			return
		case <-r.stopping:
			return
		}
	}
}

// Consistent returns a view that includes every write acknowledged before the call. To guarantee that, the leader has
// to prove that it's still the leader. If there's no leader, Consistent waits up to 5s for one.
func (r *reader) Consistent(ctx context.Context) (state.View, error) {
	return r.leadersView(ctx, &r.verifiedIndexQueries)
}

// leadersView returns a view at least as fresh as the leader's at the time of the call. Unlike Current, it waits up to
// 5s for a leader, and returns an error rather than a stale view. If queries.verified is set, the leader must also
// prove its leadership, which can cost a log entry.
func (r *reader) leadersView(ctx context.Context, queries *indexQueries) (state.View, error) {
	timeout := time.After(leaderTimeout)
	for {
		err := r.tryToMatchLeader(ctx, queries, timeout)
		if err == nil {
			return r.fsm.view(), nil
		}

		retryable := errors.Is(err, errLeaderChanged) || wasRejected(err) || errors.Is(err, raft.ErrLeadershipLost)
		if !retryable {
			return state.View{}, err
		}
		if err := r.pauseBeforeRetry(ctx, timeout); err != nil {
			return state.View{}, err
		}
	}
}

// tryToMatchLeader is one attempt of leadersView. If it returns nil, this server's state is as fresh as the leader's.
func (r *reader) tryToMatchLeader(ctx context.Context, queries *indexQueries, timeout <-chan time.Time) error {
	route := r.leader.route()
	if route.client != nil { // another server is the leader
		return r.catchUp(ctx, route, queries)
	}

	// There's no other server to ask, so the read can succeed only if this one is the leader.
	if queries.verified {
		return r.waitVerified(ctx, route.changed, timeout)
	}
	if r.isSettledLeader(&route) {
		return nil
	}
	return errLeaderChanged // no leader is ready yet, so the caller should retry
}

// waitVerified waits for this server to prove its leadership. A proof from before the call doesn't count.
func (r *reader) waitVerified(ctx context.Context, changed <-chan struct{}, timeout <-chan time.Time) error {
	verified := make(chan error, 1)
	if err := submit(ctx, r.lifecycle, r.queue, verified, changed, timeout); err != nil {
		return err
	}

	select {
	case err := <-verified:
		if err == nil || wasRejected(err) || errors.Is(err, raft.ErrLeadershipLost) {
			return err
		}
		return model.Errorf(model.CodeUnavailable, "can't verify leadership: %v", err)
	case <-ctx.Done():
		return errCanceled(ctx)
	case <-r.closed:
		return errStopping()
	}
}

// serve answers waitVerified's requests for the duration of a term.
//
// Once leadership is verified, the leader's own state is current. The leader applies each entry before acknowledging
// it, and it began its term with a Raft barrier, which applied everything that earlier leaders acknowledged.
func (r *reader) serve(ctx context.Context, term uint64) {
	for {
		var waiting []chan<- error
		select {
		case <-ctx.Done():
			return
		case verified := <-r.queue:
			waiting = append(waiting, verified)
		}

		// Collect everyone else who's waiting, so that one proof serves them all.
		for drained := false; !drained; {
			select {
			case verified := <-r.queue:
				waiting = append(waiting, verified)
			default:
				drained = true
			}
		}

		err := r.verifyLeadership()
		if err == nil && r.raft.CurrentTerm() != term {
			// This server leads a later term, whose barrier may not be applied yet. The readers have to ask again.
			err = raft.ErrLeadershipLost
		}

		for _, verified := range waiting {
			verified <- err
		}
	}
}

// verifyLeadership returns nil if this server was the leader at some point during the call.
//
// With several voters, it proves that by writing a log entry. VerifyLeader in raft 1.7.3 also counts responses from
// before the call, so after a pause or a network failure it could confirm a leader that has been replaced.
func (r *reader) verifyLeadership() error {
	voters := votersOf(configurationOf(r.raft))
	if len(voters) > 1 {
		return r.raft.Barrier(0).Error()
	}
	return r.raft.VerifyLeader().Error()
}
