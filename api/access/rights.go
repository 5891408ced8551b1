package access

import (
	"context"
	"time"

	"berth/model"
	"berth/state"
)

// Causes of the end of long requests.
var (
	ErrShutdown    = model.Errorf(model.CodeUnavailable, "this server is shutting down").Advise("Try again in a moment")
	errRightsEnded = model.Errorf(model.CodeDenied, "your access has expired or was revoked")
)

// WithRights returns the context for a long request. The context also ends when the server shuts down, when the
// caller's credential becomes invalid, and when isAllowed returns false. isAllowed is called after each change of the
// members, the keys, or a further topic.
func (g *Gate) WithRights(ctx context.Context, isAllowed func(state.View, Principal) bool, further ...state.Topic) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	unhook := context.AfterFunc(g.api.Shutdown, func() { cancel(ErrShutdown) })
	g.watchRights(ctx, func() { cancel(errRightsEnded) }, isAllowed, further...)
	return ctx, func() { unhook(); cancel(nil) }
}

// watchRights cancels a long request, such as a terminal or an event stream, when its API key, its token or its
// browser session becomes invalid, or when the caller isn't allowed any more. watchRights returns at once.
func (g *Gate) watchRights(ctx context.Context, cancel context.CancelFunc, isAllowed func(state.View, Principal) bool, further ...state.Topic) {
	caller, err := PrincipalOf(ctx)
	if err != nil || g.api.Cluster == nil { // a worker passes requests on to a server, which checks the rights
		return
	}

	v := g.api.Cluster.View()
	key := v.Key(caller.Key)
	if key != nil {
		g.cancelAt(ctx, key.ExpiresAt, cancel)
	}

	login, hasCredential := ctx.Value(sessionKey{}).(session)
	if !hasCredential {
		login = session{Principal: caller, IssuedAt: g.api.Now()}
	}

	g.cancelAt(ctx, login.ExpiresAt, cancel)
	hasRights := func(v state.View) bool {
		keyValid := caller.Key == "" || isSameKey(key, v.Key(caller.Key))
		return keyValid && !caller.hasLostRun(v) && login.checkEnded(v, caller) == nil && isAllowed(v, caller)
	}

	topics := append([]state.Topic{state.TopicMembers, state.TopicKeys, state.TopicRemovals, state.TopicSignOuts}, further...)
	if caller.Run != "" {
		topics = append(topics, state.TopicRuns, state.TopicInstances)
	}

	go func() {
		defer cancel()
		// The first check is necessary because the rights may have ended after the authentication.
		for hasRights(v) {
			if v.Wait(ctx, topics...) != nil {
				return
			}
			v = g.api.Cluster.View()
		}
	}()
}

// cancelAt calls cancel at a time, unless ctx ends earlier. The zero time means never.
func (g *Gate) cancelAt(ctx context.Context, at time.Time, cancel context.CancelFunc) {
	if !at.IsZero() {
		timer := time.AfterFunc(at.Sub(g.api.Now()), cancel)
		context.AfterFunc(ctx, func() { timer.Stop() })
	}
}

// isSameKey reports whether an API key is still valid, with the same secret.
func isSameKey(old, current *model.Key) bool {
	return old != nil && current != nil && current.RevokedAt.IsZero() && current.Hash == old.Hash
}
