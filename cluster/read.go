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

// currentTimeout is how long Current waits for a known leader.
const currentTimeout = time.Second

// reader returns views (immutable snapshots of the replicated state) that are as new as the leader's state. A follower
// asks the leader for its index and waits for that entry (catchUp). A leader uses its own state once it is settled,
// which means that it has applied all entries of earlier terms.
type reader struct {
	*lifecycle
	leader   *leaderClient
	raft     *raft.Raft
	fsm      *fsm
	now      func() time.Time
	openedAt time.Time

	settledTerm atomic.Uint64     // latest term in which this server led and had applied all earlier entries
	queue       chan chan<- error // received by serve while this server leads

	indexQueries         indexQueries // for Current and for refused joins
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

// Current returns a view at least as new as the leader's view at the time of the call, so a
// client sees its writes through any server. The leader doesn't have to prove its leadership.
// If no leader answers within a second, Current returns this server's view, which may be older.
func (r *reader) Current(ctx context.Context) state.View {
	r.waitForReplay(ctx)
	route := r.leader.route()
	if route.client == nil && !r.isUnsettledLeader(&route) {
		return r.fsm.view()
	}
	ctx, cancel := context.WithTimeout(ctx, currentTimeout)
	defer cancel()
	if route = r.settledRoute(ctx); route.client != nil {
		_ = r.catchUp(ctx, route, &r.indexQueries) // after an error the view may be old: Status says how old
	}
	return r.fsm.view()
}

// settledRoute returns the route to the leader (route.client is nil unless another server leads and is connected). If
// this server is a new leader, settledRoute first waits until it is settled or ctx ends.
func (r *reader) settledRoute(ctx context.Context) route {
	route := r.leader.route()
	for r.isUnsettledLeader(&route) && waitFor(ctx, route.changed, nil) {
		route = r.leader.route()
	}
	return route
}

// isSettledLeader reports whether this server leads, and has applied everything that earlier leaders have acknowledged.
func (r *reader) isSettledLeader(route *route) bool {
	return r.leader.isLeader(route) && !r.isUnsettledLeader(route)
}

// isUnsettledLeader reports whether this server has become the leader and may not have
// applied yet everything that earlier leaders have acknowledged.
func (r *reader) isUnsettledLeader(route *route) bool {
	return route.leader == r.leader.nodeID && r.settledTerm.Load() != r.raft.CurrentTerm()
}

// waitForReplay waits after a start until the state holds everything committed before the start, so that
// no reader sees an older state than before the start. Without a leader, nobody knows where the committed
// entries end, so waitForReplay gives up after leaderTimeout.
func (r *reader) waitForReplay(ctx context.Context) {
	if r.isReady() {
		return
	}

	timeout := time.After(leaderTimeout)
	for {
		route := r.leader.route()
		if route.leader == "" && r.now().Sub(r.openedAt) > leaderTimeout {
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

// Consistent returns a view with everything acknowledged before the call. The leader proves its
// leadership after the call. Without a leader Consistent waits up to 5 s.
func (r *reader) Consistent(ctx context.Context) (state.View, error) {
	return r.leadersView(ctx, &r.verifiedIndexQueries)
}

// leadersView returns a view at least as new as the leader's view at the time of the call. Unlike Current, leadersView
// waits up to 5 s for a leader, and returns an error instead of an older view. Only verified queries write to the log.
func (r *reader) leadersView(ctx context.Context, queries *indexQueries) (state.View, error) {
	timeout := time.After(leaderTimeout)
	for {
		route := r.leader.route()
		var err error
		switch {
		case route.client != nil:
			err = r.catchUp(ctx, route, queries)
		case queries.verified:
			err = r.waitVerified(ctx, route.changed, timeout)
		case !r.isSettledLeader(&route):
			err = errLeaderChanged
		}

		if err == nil {
			return r.fsm.view(), nil
		}
		if !errors.Is(err, errLeaderChanged) && !wasRejected(err) && !errors.Is(err, raft.ErrLeadershipLost) {
			return state.View{}, err
		}
		if err := r.pauseBeforeRetry(ctx, timeout); err != nil {
			return state.View{}, err
		}
	}
}

// waitVerified returns nil after a proof, newer than the call, of this server's leadership.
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

// serve answers the requests of waitVerified during a term. One proof of leadership serves all waiting readers. The
// state of a verified leader is current: a leader has applied everything before acknowledging it, and the barrier at
// the beginning of the term comes after all entries acknowledged by earlier leaders. If Raft has entered a later term
// by then, the barrier of the new term may not be applied yet, so the readers must ask again.
func (r *reader) serve(ctx context.Context, term uint64) {
	for {
		var waiting []chan<- error
		select {
		case <-ctx.Done():
			return
		case verified := <-r.queue:
			waiting = append(waiting, verified)
		}

		for more := true; more; {
			select {
			case verified := <-r.queue:
				waiting = append(waiting, verified)
			default:
				more = false
			}
		}

		err := r.verifyLeadership()
		if err == nil && r.raft.CurrentTerm() != term {
			err = raft.ErrLeadershipLost
		}

		for _, verified := range waiting {
			verified <- err
		}
	}
}

// verifyLeadership returns nil if this server has led at some time after the call. With several
// voters it writes a log entry. Raft's VerifyLeader (1.7.3) also counts answers from before the
// call, and so could verify a leader after a pause or a network failure, although the cluster
// has a new leader.
func (r *reader) verifyLeadership() error {
	if len(votersOf(configurationOf(r.raft))) > 1 {
		return r.raft.Barrier(0).Error()
	}
	return r.raft.VerifyLeader().Error()
}
