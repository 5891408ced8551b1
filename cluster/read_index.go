package cluster

import (
	"context"
	"sync"
)

// Followers read using Raft's ReadIndex technique: they ask the leader for its applied index, wait until they have
// applied that index too, and then read their own state.

// indexRequest asks the leader which index a follower must apply to be up to date.
type indexRequest struct {
	At       uint64 `json:"at"`                 // the follower's last applied index
	Verified bool   `json:"verified,omitempty"` // whether the leader must prove its leadership
}

// indexAnswer is the response to an indexRequest. Index is only valid if NotLeader is false.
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

	// Limit the wait, in case this server's disk is hung.
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	return r.fsm.waitIndex(ctx, answer.Index, r.stopping)
}

// handleIndex answers an indexRequest. A new leader doesn't answer until it has applied all entries from earlier terms.
func (r *reader) handleIndex(ctx context.Context, in indexRequest) (indexAnswer, error) {
	route := r.settledRoute(ctx)
	isLeader := r.isSettledLeader(&route)
	if isLeader && in.Verified {
		err := r.waitVerified(ctx, route.changed, nil)
		isLeader = err == nil
	}

	if !isLeader {
		return indexAnswer{NotLeader: true}, nil
	}
	return indexAnswer{Index: r.fsm.view().Index()}, nil
}

// indexQueries batches the index requests of concurrent readers into one. A reader that arrives while a request is in
// flight waits for the next one, because it needs an answer from after its own call.
type indexQueries struct {
	reader   *reader
	verified bool // whether the leader must prove its leadership for each request

	mu   sync.Mutex
	next *indexQuery // the request to send next, or nil if nobody is waiting for one
	busy bool        // whether send is running
}

// indexQuery is one request to the leader, shared by a batch of readers.
type indexQuery struct {
	leader route
	done   chan struct{} // closed when answer and err are set
	answer indexAnswer
	err    error
}

// query joins the next batch and waits for the leader's answer.
func (q *indexQueries) query(ctx context.Context, leader route) (indexAnswer, error) {
	q.mu.Lock()
	if q.next == nil {
		q.next = &indexQuery{done: make(chan struct{})}
	}

	query := q.next
	query.leader = leader // the latest caller has the most recent route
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

// send sends one query after another until nobody is waiting.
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
