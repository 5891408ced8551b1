package access

import (
	"net/http"

	"berth/internal/connlimit"
	"berth/model"
)

// Connections to services are counted separately from API connections. Otherwise a slow service, or a leaked
// services-only key, could keep a user from stopping the service or revoking the key.
const (
	toAPI      = ""
	toServices = "services of "
)

// limitConnections tells the connection limiter who sent a request, and returns CodeTooManyRequests if that caller
// already has too many open. to is either toAPI or toServices. Cluster admins have no limit.
//
// Until this call, the connection counts as anonymous, and an anonymous connection can't evict an authenticated one.
func (g *Gate) limitConnections(r *http.Request, to string) error {
	caller, authenticated := r.Context().Value(principalKey{}).(Principal)
	if !authenticated {
		return nil
	}

	conn := connlimit.FromContext(r.Context())
	if caller.Role == model.RoleClusterAdmin {
		conn.StopCounting()
		return nil
	}

	names := g.limitNames(caller)
	for i := range names {
		names[i] = to + names[i]
	}

	withinLimit := conn.SetClient(names...)
	if !withinLimit {
		return model.Errorf(model.CodeTooManyRequests,
			"too many connections from user %s, or to this server overall", caller.User).
			Advise("Close some connections, or use another server")
	}
	return nil
}

// limitNames returns the names that the limiters count a caller under. Usually that's just the user. A caller who is
// restricted to one workspace has two names: the workspace's LimitOwner, and the user within it. That's because a
// workspace admin can create such API keys on behalf of any user, and they must not use up that user's limits in other
// workspaces.
func (g *Gate) limitNames(caller Principal) []string {
	user := "user " + caller.User
	if caller.Workspace == "" {
		return []string{user}
	}
	owner := g.api.Cluster.View().LimitOwner(caller.Workspace)
	return []string{owner, user + " in " + owner}
}
