package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// leaderTimeout is how long a request waits for a leader, or for this server to catch up with the leader.
const leaderTimeout = 5 * time.Second

// retryPause is how long a request waits between attempts while the next leader isn't known yet.
const retryPause = 10 * time.Millisecond

// proposer appends commands (changes to the replicated state) to the Raft log.
//
// A follower forwards each command to the leader. On the leader, callers submit a proposal to queue. serve takes the
// proposals in order and hands them to Raft, and deliverOutcomes sends each caller its outcome.
type proposer struct {
	*lifecycle
	leader  *leaderClient
	raft    *raft.Raft
	fsm     *fsm
	prepare Prepare
	onPanic state.PanicHandler
	queue   chan *proposal // drained by serve while this server is the leader
	pending atomic.Int64   // how many commands serve has taken from queue that have no outcome yet
}

// proposal is a command on its way through this server's log.
type proposal struct {
	cmd    state.Command
	caller state.Caller
	future raft.ApplyFuture // nil if err is set
	err    error            // why the command didn't enter the log
	done   chan outcome     // buffered
}

// outcome is the result of proposing a command. If err is set, the command may or may not have been applied.
// wasRejected and isOutcomeLost recognize the errors that allow a retry.
type outcome struct {
	result state.Result
	err    error
}

func newProposal(cmd state.Command, caller state.Caller) *proposal {
	return &proposal{cmd: cmd, caller: caller, done: make(chan outcome, 1)}
}

// Propose appends a command to the log, through the leader if necessary, and returns the result of applying it. If
// Result.Err is set, it's also returned as the error. By the time Propose returns, View shows the effect, unless this
// server failed to catch up with the leader within 5s. The caller must not use cmd afterward.
//
// If there's no leader, Propose waits up to 5s for one. If the leader fails while handling the command, it's resent to
// the next leader. CodeUnavailable means that there was no leader, this server is stopping, or the outcome is unknown.
//
// Retrying with the same request ID applies the command only once. If caller has no request ID, Propose generates one,
// unless the caller is a node or the system, whose commands are safe to apply twice.
func (p *proposer) Propose(ctx context.Context, cmd state.Command, caller state.Caller) (state.Result, error) {
	idempotent := caller.Role == model.RoleNode || caller.Role == model.RoleSystem
	if caller.RequestID == "" && !idempotent {
		caller.RequestID = uuid.Must(uuid.NewV7()).String() // crypto/rand never fails
	}

	// Once an attempt's outcome is lost, the command may have been applied, no matter why later attempts fail.
	var lost error
	giveUp := func(err error) error {
		if lost != nil {
			return errUnknownOutcome(caller, lost)
		}
		return err
	}

	timeout := time.After(leaderTimeout)
	for {
		out, err := p.attempt(ctx, cmd, caller, timeout)
		if err != nil {
			return state.Result{}, giveUp(err)
		}

		switch {
		case isOutcomeLost(out.err):
			lost = out.err // try again; the command is safe to repeat
		case wasRejected(out.err):
			// Nothing was written, so try again.
		default:
			return toResult(out, caller)
		}

		if err := p.pauseBeforeRetry(ctx, timeout); err != nil {
			return state.Result{}, giveUp(err)
		}
	}
}

// attempt proposes a command once, either locally or to the leader. An error in the outcome may allow a retry. A
// returned error is final: the command wasn't proposed, or its outcome can't be known.
func (p *proposer) attempt(
	ctx context.Context, cmd state.Command, caller state.Caller, timeout <-chan time.Time,
) (outcome, error) {
	r := p.leader.route()
	if leaderIsRemote := r.client != nil; leaderIsRemote {
		return p.forward(ctx, r, cmd, caller)
	}

	// Either this server is the leader, or it can't reach one. In that case, submit waits for the route to change.
	proposal := newProposal(cmd, caller)
	err := submit(ctx, p.lifecycle, p.queue, proposal, r.changed, timeout)
	if errors.Is(err, errLeaderChanged) {
		return outcome{err: raft.ErrNotLeader}, nil
	}
	if err != nil {
		return outcome{}, err
	}
	return p.waitOutcome(ctx, proposal)
}

// ProposeAsync is a variant of Propose for work that runs on the leader. It returns as soon as the command's position
// in the log is fixed, so commands proposed later come after this one. The returned function waits for the outcome.
//
// If this server is no longer the leader, the returned function falls back to Propose.
func (p *proposer) ProposeAsync(
	ctx context.Context, cmd state.Command, caller state.Caller,
) (applied func() error, err error) {
	proposeAgain := func() error {
		_, err := p.Propose(ctx, cmd, caller)
		return err
	}

	r := p.leader.route()
	if leaderIsRemote := r.client != nil; leaderIsRemote {
		return proposeAgain, nil
	}

	proposal := newProposal(cmd, caller)
	err = submit(ctx, p.lifecycle, p.queue, proposal, r.changed, nil)
	if errors.Is(err, errLeaderChanged) {
		return proposeAgain, nil
	}
	if err != nil {
		return nil, err
	}

	return func() error {
		out, err := p.waitOutcome(ctx, proposal)
		if err != nil {
			return err
		}
		if wasRejected(out.err) || isOutcomeLost(out.err) {
			return proposeAgain()
		}
		_, err = toResult(out, caller)
		return err
	}, nil
}

var errLeaderChanged = errors.New("leader changed")

// submit sends request on queue, which is only drained while this server is the leader. It gives up with
// errLeaderChanged if changed is closed first. After any error, the request wasn't sent and nothing has happened.
func submit[T any](
	ctx context.Context, l *lifecycle, queue chan<- T, request T, changed <-chan struct{}, timeout <-chan time.Time,
) error {
	// Check these first, because the select below picks at random if several cases are ready.
	if ctx.Err() != nil {
		return errCanceled(ctx)
	}
	select {
	case <-l.stopping:
		return errStopping()
	default:
	}

	select {
	case queue <- request:
		return nil
	case <-changed:
		return errLeaderChanged
	case <-ctx.Done():
		return errCanceled(ctx)
	case <-timeout:
		return errLeaderless()
	case <-l.stopping:
		return errStopping()
	}
}

// waitOutcome waits for the outcome of a submitted proposal.
func (p *proposer) waitOutcome(ctx context.Context, proposal *proposal) (outcome, error) {
	select {
	case out := <-proposal.done:
		return out, nil
	case <-ctx.Done():
		return outcome{}, errUnknownOutcome(proposal.caller, context.Cause(ctx))
	case <-p.closed:
		// The outcome may have arrived just before Raft stopped.
		select {
		case out := <-proposal.done:
			return out, nil
		default:
			return outcome{}, errUnknownOutcome(proposal.caller, raft.ErrRaftShutdown)
		}
	}
}

// pauseBeforeRetry sleeps for retryPause. It returns an error if the request should give up instead.
func (l *lifecycle) pauseBeforeRetry(ctx context.Context, timeout <-chan time.Time) error {
	select {
	case <-timeout:
		return errLeaderless()
	case <-time.After(retryPause):
		return nil
	case <-ctx.Done():
		return errCanceled(ctx)
	case <-l.stopping:
		return errStopping()
	}
}

// toResult converts a final outcome to the values that Propose returns.
func toResult(out outcome, caller state.Caller) (state.Result, error) {
	var refused *model.Error
	switch {
	case errors.As(out.err, &refused): // the command never reached the log
		return state.Result{}, refused
	case out.err != nil:
		return state.Result{}, errUnknownOutcome(caller, out.err)
	case out.result.Err != nil:
		return out.result, out.result.Err
	}
	return out.result, nil
}

// wasRejected reports whether Raft refused a command without writing to the log.
func wasRejected(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress)
}

// isOutcomeLost reports whether the leader was lost while it was handling a command. The command may or may not be in
// the log, and can be proposed again with the same request ID.
func isOutcomeLost(err error) bool {
	return errors.Is(err, raft.ErrLeadershipLost) ||
		errors.Is(err, raft.ErrAbortedByRestore) ||
		errors.Is(err, errLeaderConnLost)
}

func errLeaderless() error {
	return model.Errorf(model.CodeUnavailable,
		"request not processed: no response from a leader within %s", words.Duration(leaderTimeout)).
		Advise("Try again, or check `berth admin cluster status`")
}

func errCanceled(ctx context.Context) error {
	return model.Errorf(model.CodeUnavailable, "request canceled before it reached the leader (%v)", context.Cause(ctx))
}

func errUnknownOutcome(caller state.Caller, cause error) error {
	if caller.RequestID == "" {
		return model.Errorf(model.CodeUnavailable, "request outcome unknown (%v)", cause).
			Advise("Check whether it took effect before retrying")
	}
	return model.Errorf(model.CodeUnavailable, "request outcome unknown (%v)", cause).
		Advise("It's safe to retry with the same request ID (%s)", caller.RequestID)
}

// serve appends queued commands to the log for the duration of a term. It prepares them in order and doesn't wait for
// their outcomes, so that Raft can write many entries in one batch.
func (p *proposer) serve(ctx context.Context, clock termClock) {
	inflight := make(chan *proposal, maxBatch)
	var delivery sync.WaitGroup
	delivery.Go(func() { p.deliverOutcomes(inflight) })

	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case proposal := <-p.queue:
			clock = clock.forCommand(proposal.cmd)
			p.pending.Add(1)
			p.enqueue(proposal, clock.entryTime())
			inflight <- proposal
		}
	}

	close(inflight)
	delivery.Wait()
}

// enqueue prepares and encodes a proposal's command, and hands it to Raft. It sets either proposal.future or
// proposal.err.
func (p *proposer) enqueue(proposal *proposal, entryTime time.Time) {
	var entry []byte
	proposal.err = p.onPanic.Guard("request preparation", func() (err error) {
		p.prepare(p.fsm.view(), proposal.caller, proposal.cmd)
		entry, err = p.encode(proposal.cmd, proposal.caller, entryTime)
		return err
	})
	if proposal.err == nil {
		proposal.future = p.raft.Apply(entry, 0)
	}
}

// encode returns a log entry that every server can read, including those with an older berthd. The cluster version in
// the state says which format that is. It doesn't matter if this server's state lags behind: the version never
// decreases, so a stale one only results in an older format.
func (p *proposer) encode(cmd state.Command, caller state.Caller, entryTime time.Time) ([]byte, error) {
	cmd, caller, err := p.fsm.view().FitToVersion(cmd, caller)
	if err != nil {
		return nil, err
	}
	return state.Encode(cmd, caller, entryTime)
}

// deliverOutcomes sends each proposal its outcome, in log order.
func (p *proposer) deliverOutcomes(inflight <-chan *proposal) {
	for proposal := range inflight {
		out := proposal.wait()
		p.pending.Add(-1)
		proposal.done <- out
	}
}

// wait blocks until Raft has applied the proposal or given up on it.
func (p *proposal) wait() outcome {
	if p.err != nil {
		return outcome{err: p.err}
	}
	if err := p.future.Error(); err != nil {
		return outcome{err: err}
	}

	// The response comes from fsm.ApplyBatch, so it's either an error or a state.Result.
	response := p.future.Response()
	if err, failed := response.(error); failed {
		return outcome{err: err}
	}
	return outcome{result: response.(state.Result)}
}
