package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/link"
	"berth/model"
	"berth/state"
)

// Only the leader can append a command (a change to the replicated state) to the Raft log. A follower sends the command
// there with forward, and the leader receives it in handleForwarded.

// errLeaderConnLost means that the connection broke while the leader was handling a command.
var errLeaderConnLost = errors.New("lost connection to the leader")

// proposedEntry is a command that a follower forwards to the leader.
type proposedEntry struct {
	Entry []byte `json:"entry"`
}

// proposedOutcome is the leader's response to a proposedEntry. Result is only valid if the other fields are unset.
type proposedOutcome struct {
	Result    state.Result `json:"result"`
	NotLeader bool         `json:"not_leader,omitempty"` // the server isn't the leader, and didn't propose the command
	Lost      string       `json:"lost,omitempty"`       // if set, why the outcome is unknown
}

// forward sends a command from a follower to the leader, and waits until this server has applied the entry.
//
// It can fail in two ways. If it sets outcome.err, the caller decides whether to retry. If it returns an error, the
// failure is final.
func (p *proposer) forward(ctx context.Context, leader route, cmd state.Command, caller state.Caller) (outcome, error) {
	entry, err := p.encode(cmd, caller, time.Time{}) // the leader sets the timestamp
	if err != nil {
		return outcome{err: err}, nil
	}

	var out proposedOutcome
	err = p.leader.call(ctx, leader, pathPropose, proposedEntry{entry}, &out)
	switch {
	case ctx.Err() != nil:
		return outcome{}, errUnknownOutcome(caller, context.Cause(ctx))
	case errors.Is(err, link.ErrNotSent) || out.NotLeader:
		return outcome{err: raft.ErrNotLeader}, nil
	case errors.Is(err, link.ErrBroken):
		return outcome{err: errLeaderConnLost}, nil
	case err != nil:
		return outcome{err: err}, nil
	case out.Lost != "":
		return outcome{err: fmt.Errorf("%w: %s", raft.ErrLeadershipLost, out.Lost)}, nil
	}

	// Wait for the entry, so that the client sees its own write on this server. If that times out, as it does when
	// the disk hangs, return the result anyway.
	waitCtx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()

	err = p.fsm.waitIndex(waitCtx, out.Result.Index, p.stopping)
	timedOut := ctx.Err() == nil && waitCtx.Err() != nil
	if err != nil && !timedOut {
		return outcome{}, errUnknownOutcome(caller, err)
	}
	return outcome{result: out.Result}, nil
}

// handleForwarded proposes a command that another server has sent with forward.
func (p *proposer) handleForwarded(ctx context.Context, in proposedEntry) (proposedOutcome, error) {
	cmd, caller, err := state.Decode(in.Entry)
	if err != nil {
		return proposedOutcome{}, err
	}

	r := p.leader.route()
	if !p.leader.isLeader(&r) {
		return proposedOutcome{NotLeader: true}, nil
	}

	proposal := newProposal(cmd, caller)
	if err := submit(ctx, p.lifecycle, p.queue, proposal, r.changed, nil); err != nil {
		// The other server will look for the leader again.
		return proposedOutcome{NotLeader: true}, nil //nolint:nilerr // nothing was done
	}

	out, err := p.waitOutcome(ctx, proposal)
	var refused *model.Error
	switch {
	case err != nil:
		return proposedOutcome{Lost: err.Error()}, nil
	case wasRejected(out.err):
		return proposedOutcome{NotLeader: true}, nil
	case errors.As(out.err, &refused): // the command never reached the log
		return proposedOutcome{}, refused
	case out.err != nil:
		return proposedOutcome{Lost: out.err.Error()}, nil
	}
	return proposedOutcome{Result: out.result}, nil
}
