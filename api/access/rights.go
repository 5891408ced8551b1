package access

import (
	"context"
	"time"

	"berth/model"
	"berth/state"
)

// Reasons for canceling a long-running request.
var (
	ErrShutdown    = model.Errorf(model.CodeUnavailable, "this server is shutting down").Advise("Try again in a moment")
	errAccessEnded = model.Errorf(model.CodeDenied, "your access has expired or was revoked")
)

// WithRights returns a context for a long-running request. The context is canceled when the server shuts down, when the
// caller's credential becomes invalid, or when isAllowed returns false. isAllowed is called again whenever members or
// keys change, or any other part of the state listed in extraTopics.
func (g *Gate) WithRights(ctx context.Context, isAllowed func(state.View, Principal) bool,
	extraTopics ...state.Topic) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stopShutdownHook := context.AfterFunc(g.api.Shutdown, func() { cancel(ErrShutdown) })
	g.watchRights(ctx, func() { cancel(errAccessEnded) }, isAllowed, extraTopics...)

	return ctx, func() {
		stopShutdownHook()
		cancel(nil)
	}
}

// watchRights cancels a long-running request, such as a terminal or an event stream, when its API key, token or browser
// session becomes invalid, or when isAllowed returns false. It returns immediately and watches in the background.
func (g *Gate) watchRights(ctx context.Context, cancel context.CancelFunc, isAllowed func(state.View, Principal) bool,
	extraTopics ...state.Topic) {
	caller, err := PrincipalOf(ctx)
	if err != nil {
		return // there's no credential to watch
	}
	if g.api.Cluster == nil {
		return // this worker node forwards the request to a server, which watches the credential
	}

	// Cancel the request when its key or session expires.
	v := g.api.Cluster.View()
	key := v.Key(caller.Key)
	if key != nil {
		g.cancelAt(ctx, key.ExpiresAt, cancel)
	}
	login, hasCredential := ctx.Value(sessionKey{}).(session)
	if !hasCredential {
		// The connection identifies the caller, so treat the request as a session that starts now and never expires.
		login = session{Principal: caller, IssuedAt: g.api.Now()}
	}
	g.cancelAt(ctx, login.ExpiresAt, cancel)

	// Also cancel it when a change in the state takes the caller's access away.
	hasRights := func(v state.View) bool {
		keyValid := caller.Key == "" || isSameKey(key, v.Key(caller.Key))
		return keyValid && !caller.hasLostRun(v) && login.checkEnded(v, caller) == nil && isAllowed(v, caller)
	}

	topics := []state.Topic{
		state.TopicMembers, state.TopicKeys, state.TopicRemovals, state.TopicSignOuts, state.TopicProviderRoles,
	}
	topics = append(topics, extraTopics...)
	if caller.Run != "" {
		topics = append(topics, state.TopicRuns, state.TopicInstances)
	}

	go func() {
		defer cancel()

		// Check before the first wait, because access may have been revoked since the request was authenticated.
		for hasRights(v) {
			if err := v.Wait(ctx, topics...); err != nil {
				return
			}
			v = g.api.Cluster.View()
		}
	}()
}

// cancelAt calls cancel at the given time, unless ctx is done first. The zero time means never.
func (g *Gate) cancelAt(ctx context.Context, at time.Time, cancel context.CancelFunc) {
	if !at.IsZero() {
		timer := time.AfterFunc(at.Sub(g.api.Now()), cancel)
		context.AfterFunc(ctx, func() { timer.Stop() })
	}
}

// isSameKey reports whether an API key still exists, hasn't been revoked, and has its original secret.
func isSameKey(original, current *model.Key) bool {
	return original != nil && current != nil && current.RevokedAt.IsZero() && current.Hash == original.Hash
}
