package api

import (
	"context"

	"berth/model"
	"berth/state"
)

// NewRequestCaller returns the caller's identity for proposing a Raft command, with a new request ID.
func (v *View) NewRequestCaller() state.Caller {
	by := v.Caller.StateCaller()
	by.RequestID = NewID()
	return by
}

// Propose applies a command through Raft on behalf of the caller, and then refreshes the view so that it includes the
// change. If the state rejects the command, the error is a *model.Error.
func (v *View) Propose(ctx context.Context, cmd state.Command) (state.Result, error) {
	return v.propose(ctx, cmd, RequestOf(ctx).IdempotencyKey)
}

// propose is like Propose, with an explicit idempotency key, which may be nil.
func (v *View) propose(ctx context.Context, cmd state.Command, key *state.IdempotencyKey) (state.Result, error) {
	req := RequestOf(ctx)
	if req.IsCheck() {
		*req.collected = append(*req.collected, cmd)
		return state.Result{}, errCollected
	}

	by := v.NewRequestCaller()
	by.IdempotencyKey = key
	by.Precondition = req.precondition

	res, err := v.Service.Cluster.Propose(ctx, cmd, by)
	v.Refresh()
	if model.CodeOf(err) == model.CodeDenied {
		req.deniedByState.Store(true)
	}
	if res.Notice != "" && req.ResponseHeader != nil {
		AddNotice(ctx, res.Notice)
	}
	return res, err
}

// ReplayedResult returns the result of an earlier request with the same Idempotency-Key, or nil if there was none.
// If there is a result, a handler should return it without looking anything up, because the objects may be gone by now.
func (v *View) ReplayedResult(ctx context.Context) (*state.Result, error) {
	key := RequestOf(ctx).IdempotencyKey
	if key == nil {
		return nil, nil
	}

	res, ok := v.Outcome(*key)
	if !ok {
		return nil, nil
	}
	if res.Err != nil {
		return nil, res.Err
	}
	return &res, nil
}

// ProposeDeletion proposes a command that deletes an object. The caller looks the object up first, and passes the
// lookup's error as findErr without checking it. There are three cases:
//   - An earlier request had the same Idempotency-Key. Its outcome is returned, and findErr is ignored, since that
//     request may be the reason why the object is gone.
//   - The lookup failed. findErr is returned.
//   - The object was found. Only now is command called.
//
// The lookup must come first because a failed lookup syncs the view with the leader. Only then is the view guaranteed
// to include the earlier request's result.
func (v *View) ProposeDeletion(ctx context.Context, findErr error, command func() state.Command) error {
	if earlier, err := v.ReplayedResult(ctx); earlier != nil || err != nil {
		return err
	}
	if findErr != nil {
		return findErr
	}
	_, err := v.Propose(ctx, command())
	return err
}

// AddNotice adds a sentence to the response's notice, which clients show to the user.
func AddNotice(ctx context.Context, notice string) {
	header := RequestOf(ctx).ResponseHeader
	if earlier := header.Get(model.NoticeHeader); earlier != "" && earlier != notice {
		notice = earlier + "; " + notice
	}
	header.Set(model.NoticeHeader, notice)
}
