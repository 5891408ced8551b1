package api

import (
	"context"

	"berth/api/access"
	"berth/state"
)

// WithShutdown returns a context for a long-running request, such as a stream or a long poll. The context is canceled
// when the server shuts down or the caller's credential becomes invalid.
func (s *Service) WithShutdown(ctx context.Context) (context.Context, context.CancelFunc) {
	alwaysAllowed := func(state.View, access.Principal) bool { return true }
	return s.Gate.WithRights(ctx, alwaysAllowed)
}

// Enter is like WithShutdown, for a request that accesses the inside of an instance or volume, such as a shell or a
// file copy. objectID identifies that instance or volume, and may be empty if there is none. If the object belongs to
// another user, Enter writes an audit record, with entrance as the kind of access. The context is also canceled when
// the caller loses access to the object.
func (v *View) Enter(ctx context.Context, objectID string,
	entrance state.Entrance) (context.Context, context.CancelFunc, error) {
	if objectID != "" {
		if err := v.Gate.RecordEntering(ctx, v.Caller, objectID, entrance); err != nil {
			return nil, nil, err
		}
	}

	ctx, cancel := v.Gate.WithRights(ctx, func(current state.View, caller access.Principal) bool {
		return canRead(current, caller, objectID)
	})
	return ctx, cancel, nil
}

// ShutdownError replaces a non-nil err with access.ErrShutdown if the server is shutting down, since the shutdown is
// then the real cause.
func (s *Service) ShutdownError(err error) error {
	if err != nil && s.Shutdown.Err() != nil {
		return access.ErrShutdown
	}
	return err
}

// canRead reports whether the caller can read the instance or volume with the given ID. It returns true if there is no
// such object.
func canRead(v state.View, caller access.Principal, objectID string) bool {
	if inst := v.Instance(objectID); inst != nil {
		return v.CheckOwner(caller.StateCaller(), inst) == nil
	}
	volume := v.Volume(objectID) // a volume can outlive its instance
	return volume == nil || v.CheckOwner(caller.StateCaller(), volume) == nil
}
