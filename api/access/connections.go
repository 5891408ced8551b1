package access

import (
	"net/http"

	"berth/cluster/connlimit"
	"berth/model"
)

// identifyCaller tells the limiter of connections who has sent a request. It returns
// CodeTooManyRequests if the caller already waits for too many answers. Before this call,
// the connection counts as that of an unknown caller, so it can't replace the connection of a known caller. The
// connections of cluster admins aren't limited.
func (g *Gate) identifyCaller(r *http.Request) error {
	caller, ok := r.Context().Value(principalKey{}).(Principal)
	conn := connlimit.FromContext(r.Context())
	if ok && caller.Role == model.RoleClusterAdmin {
		conn.StopCounting()
		return nil
	}
	if !ok || conn.SetClient(g.limitNames(caller)...) {
		return nil
	}
	return model.Errorf(model.CodeTooManyRequests, "%s has too many open connections to this server, or all callers together have: close some, or raise limits.connections on this server", caller.User)
}

// limitNames returns the names under which the requests and connections of a caller are counted: the user, or, for an API key
// of one workspace, the workspace and the user in this workspace. An admin of the workspace can create such keys in the name
// of any user, and these keys must not use up the user's limits in other workspaces.
func (g *Gate) limitNames(caller Principal) []string {
	user := "user " + caller.User
	if caller.Workspace == "" {
		return []string{user}
	}
	owner := g.api.Cluster.View().LimitOwner(caller.Workspace)
	return []string{owner, user + " in " + owner}
}
