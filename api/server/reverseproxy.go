package server

import (
	"net/http"

	"berth/api"
	"berth/api/access"
	"berth/internal/connlimit"
)

// withProxy turns a request from the operator's reverse proxy back into the request of the client, with the client's
// address, and then calls next. Requests of unknown local proxies are refused.
func (a *API) withProxy(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		original, err := a.Gate.ResolveProxy(r)
		switch {
		case err != nil:
			req := a.earlyRequest(r)
			w.Header().Set("X-Request-Id", req.ID)
			api.WriteError(w, r.WithContext(api.WithRequest(r.Context(), req)), err)
		case access.IsProxied(original.Context()):
			// Many clients share a connection of the proxy, so the limits count each request instead of the connection.
			connlimit.ServeShared(next, w, original)
		default:
			next.ServeHTTP(w, original)
		}
	})
}

// earlyRequest describes a request for errors that occur before the middleware withRequest has described it.
func (a *API) earlyRequest(r *http.Request) *api.Request {
	_, path := cutWorkspacePrefix(r.URL.Path)
	req := &api.Request{ID: requestID(r), Path: r.URL.EscapedPath(), Dialect: a.DialectOf(path)}
	if a.isForContainer(r) {
		req.Dialect = proxyErrors
	}
	return req
}
