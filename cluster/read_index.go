package cluster

import (
	"context"
	"sync"
)

// A follower reads as in Raft's ReadIndex: it asks the leader for its applied index, waits until it has applied that
// index too, and then reads its own state.

// indexRequest asks the leader which index a server must have applied to be as new as the
// leader.
type indexRequest struct {
	At       uint64 `json:"at"`                 // last applied index of the asking server
	Verified bool   `json:"verified,omitempty"` // the leader must prove its leadership
}

type indexAnswer struct {
	Index     uint64 `json:"index"`
	NotLeader bool   `json:"not_leader,omitempty"`
}

// catchUp waits until this server has applied as much as the leader.
func (r *reader) catchUp(ctx context.Context, leader route, queries *indexQueries) error {
	answer, err := queries.query(ctx, leader)
	switch {
	case ctx.Err() != nil:
		return errCanceled(ctx)
	case err != nil || answer.NotLeader:
		return errLeaderChanged
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout) // the disk of this server may hang
	defer cancel()
	return r.fsm.waitIndex(ctx, answer.Index, r.stopping)
}

// handleIndex answers an indexRequest. A new leader answers only when it is "settled": when it has applied all entries of
// earlier terms.
func (r *reader) handleIndex(ctx context.Context, in indexRequest) (indexAnswer, error) {
	route := r.settledRoute(ctx)
	if !r.isSettledLeader(&route) || in.Verified && r.waitVerified(ctx, route.changed, nil) != nil {
		return indexAnswer{NotLeader: true}, nil
	}
	return indexAnswer{Index: r.fsm.view().Index()}, nil
}

// indexQueries sends one request to the leader for all waiting readers. Readers that come
// during a request wait for the next request, because each reader needs an answer newer than
// its call.
type indexQueries struct {
	reader   *reader
	verified bool

	mu   sync.Mutex
	next *indexQuery // not sent yet; nil: nobody waits
	busy bool        // send runs
}

type indexQuery struct {
	leader route
	done   chan struct{} // closed when answer and err are set
	answer indexAnswer
	err    error
}

func (q *indexQueries) query(ctx context.Context, leader route) (indexAnswer, error) {
	q.mu.Lock()
	if q.next == nil {
		q.next = &indexQuery{done: make(chan struct{})}
	}

	query := q.next
	query.leader = leader
	if !q.busy {
		q.busy = true
		q.reader.tasks.Go(q.send)
	}
	q.mu.Unlock()

	select {
	case <-query.done:
		return query.answer, query.err
	case <-ctx.Done():
		return indexAnswer{}, context.Cause(ctx)
	}
}

// send sends queries until nobody waits.
func (q *indexQueries) send() {
	for {
		q.mu.Lock()
		query := q.next
		q.next = nil
		q.busy = query != nil
		q.mu.Unlock()

		if query == nil {
			return
		}

		ctx, cancel := context.WithTimeout(q.reader.ctx, leaderTimeout)
		in := indexRequest{At: q.reader.fsm.view().Index(), Verified: q.verified}
		query.err = q.reader.leader.call(ctx, query.leader, pathIndex, in, &query.answer)
		cancel()
		close(query.done)
	}
}
