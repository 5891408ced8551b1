package api

import (
	"context"

	"berth/api/access"
	"berth/state"
)

// WithShutdown returns the context for a long request, such as a stream or a long poll. The context also ends when the
// server shuts down, and when the caller's credential becomes invalid.
func (s *Service) WithShutdown(ctx context.Context) (context.Context, context.CancelFunc) {
	return s.Gate.WithRights(ctx, func(state.View, access.Principal) bool { return true })
}

// Enter is WithShutdown for a request that accesses the contents of an instance or a volume, such as a shell or a copy of
// files. objectID is the id of this object; empty: the request accesses none. Enter writes the audit record if the object
// belongs to another user. The context also ends with the caller's right to read the object.
func (v *View) Enter(ctx context.Context, objectID string, entrance state.Entrance) (context.Context, context.CancelFunc, error) {
	if objectID != "" {
		if err := v.Gate.RecordEntering(ctx, v.Caller, objectID, entrance); err != nil {
			return nil, nil, err
		}
	}
	ctx, cancel := v.Gate.WithRights(ctx, func(now state.View, caller access.Principal) bool { return mayRead(now, caller, objectID) })
	return ctx, cancel, nil
}

// ShutdownError replaces an error during shutdown, when the error is only a consequence of the
// shutdown.
func (s *Service) ShutdownError(err error) error {
	if err != nil && s.Shutdown.Err() != nil {
		return access.ErrShutdown
	}
	return err
}

// mayRead reports whether the caller may read the instance or volume with an id. The result is true
// if no such object exists.
func mayRead(v state.View, caller access.Principal, objectID string) bool {
	if inst := v.Instance(objectID); inst != nil {
		return v.CheckOwner(caller.StateCaller(), inst) == nil
	}
	volume := v.Volume(objectID) // a volume can outlive its instance
	return volume == nil || v.CheckOwner(caller.StateCaller(), volume) == nil
}
