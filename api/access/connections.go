package access

import (
	"net/http"

	"berth/internal/connlimit"
	"berth/model"
)

// Prefixes for the names under which a caller's connections are counted. They keep connections to services separate
// from connections to the API. Otherwise a slow service, or a leaked services-only key, could use up a user's
// connections and keep the user from stopping the service or revoking the key.
const (
	toAPI      = ""
	toServices = "services of "
)

// limitConnections tells the connection limiter who sent a request, and returns CodeTooManyRequests if that caller
// already has too many connections open. prefix is either toAPI or toServices. Cluster admins have no limit.
//
// Until this call, the limiter treats the connection as anonymous, so the connection can't displace an authenticated
// one.
func (g *Gate) limitConnections(r *http.Request, prefix string) error {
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
		names[i] = prefix + names[i]
	}

	withinLimit := conn.SetClient(names...)
	if !withinLimit {
		return model.Errorf(model.CodeTooManyRequests,
			"too many connections from user %s, or to this server overall", caller.User).
			Advise("Close some connections, or use another server")
	}
	return nil
}

// limitNames returns the names under which the connection and rate limiters count a caller. Usually there's one name,
// such as "user anna". A caller who is restricted to one workspace has two, such as "workspace vision" and "user anna
// in workspace vision". A workspace admin can create restricted API keys on behalf of any user, and those keys must not
// use up that user's limits in other workspaces.
func (g *Gate) limitNames(caller Principal) []string {
	user := "user " + caller.User
	if caller.Workspace == "" {
		return []string{user}
	}
	owner := g.api.Cluster.View().LimitOwner(caller.Workspace)
	return []string{owner, user + " in " + owner}
}
