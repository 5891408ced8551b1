package api

import (
	"context"

	"berth/model"
	"berth/state"
)

// NewRequestCaller returns the caller for a command of the state, with a new request id.
func (v *View) NewRequestCaller() state.Caller {
	by := v.Caller.StateCaller()
	by.RequestID = NewID()
	return by
}

// Propose applies a command through Raft in the caller's name, and then refreshes the view, so that the view contains
// the change. If the state refuses the command, the error is a *model.Error.
func (v *View) Propose(ctx context.Context, cmd state.Command) (state.Result, error) {
	return v.propose(ctx, cmd, RequestOf(ctx).IdempotencyKey)
}

func (v *View) propose(ctx context.Context, cmd state.Command, key *state.IdempotencyKey) (state.Result, error) {
	by := v.NewRequestCaller()
	by.IdempotencyKey, by.Precondition = key, RequestOf(ctx).precondition
	res, err := v.Service.Cluster.Propose(ctx, cmd, by)
	v.Refresh()
	if header := RequestOf(ctx).ResponseHeader; res.Notice != "" && header != nil {
		header.Set(model.NoticeHeader, res.Notice)
	}
	return res, err
}

// ReplayedResult returns the result of an earlier request with the same Idempotency-Key, or nil
// when there was none. Handlers return that result without further look-ups, since the objects
// may have been deleted meanwhile.
func (v *View) ReplayedResult(ctx context.Context) (*state.Result, error) {
	idem := RequestOf(ctx).IdempotencyKey
	if idem == nil {
		return nil, nil
	}

	res, ok := v.Outcome(*idem)
	switch {
	case !ok:
		return nil, nil
	case res.Err != nil:
		return nil, res.Err
	}
	return &res, nil
}

// ProposeDeletion proposes the command that deletes an object. findErr is the error from the look-up of the object.
// findErr is ignored if an earlier request with the same Idempotency-Key has deleted the object. The look-up must come
// before this call: if the object is missing, the look-up refreshes the view, and only the refreshed view is sure to have
// the result of the earlier request.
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
