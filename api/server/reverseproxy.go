package server

import (
	"net/http"

	"berth/api"
	"berth/api/access"
	"berth/internal/connlimit"
)

// withProxy handles requests that came through the operator's reverse proxy. It restores the details of the client's
// original request, including the client's address. It rejects requests from local proxies that aren't configured.
func (a *API) withProxy(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		original, err := a.Gate.ResolveProxy(r)
		switch {
		case err != nil:
			req := a.earlyRequest(r)
			w.Header().Set("X-Request-Id", req.ID)
			api.WriteError(w, r.WithContext(api.WithRequest(r.Context(), req)), err)
		case access.IsProxied(original.Context()):
			// Many clients share each of the proxy's connections, so apply the connection limits to requests instead.
			connlimit.ServeShared(next, w, original)
		default:
			next.ServeHTTP(w, original)
		}
	})
}

// earlyRequest returns the api.Request that's needed to write an error response before r has reached withRequest, which
// normally creates it.
func (a *API) earlyRequest(r *http.Request) *api.Request {
	_, path := cutWorkspacePrefix(r.URL.Path)
	req := &api.Request{ID: requestID(r), Path: r.URL.EscapedPath(), Dialect: a.DialectOf(path)}
	if a.isForContainer(r) {
		req.Dialect = proxyErrors
	}
	return req
}
