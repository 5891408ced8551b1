package server

import (
	"context"
	"net"
	"net/http"

	"golang.org/x/net/netutil"
	"golang.org/x/sync/semaphore"

	"berth/api"
	"berth/api/access"
	"berth/model"
)

// maxInsideConnections limits how many API connections one container can have open. Additional connections wait.
const maxInsideConnections = 512

// runHeader tells a server which run's container a forwarded request came from. It's only trusted from workers.
const runHeader = "X-Berth-Run"

// ServeInside serves the API to the code inside a run's container, on a listener in the container's network namespace.
// run is the run's ID, and owner is the user it belongs to. When ctx is done, ServeInside closes the listener and its
// connections.
func (a *API) ServeInside(ctx context.Context, run, owner string, l net.Listener) error {
	s := a.Server(a.withOwnerShare(owner, a.InsideHandler(run)))
	s.BaseContext = func(net.Listener) context.Context { return ctx }
	defer func() { _ = s.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	defer stop()

	return s.Serve(netutil.LimitListener(l, maxInsideConnections))
}

// withOwnerShare limits one user's containers to a quarter of the maxForwarded requests that a worker can forward to
// the servers at once, so that they can't crowd out other users. Additional requests wait.
func (a *API) withOwnerShare(owner string, next http.Handler) http.Handler {
	if onServer := a.WorkerStatus == nil; onServer {
		return next
	}

	stored, _ := a.ownerShares.LoadOrStore(owner, semaphore.NewWeighted(maxForwarded/4))
	share := stored.(*semaphore.Weighted)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if share.Acquire(r.Context(), 1) != nil {
			panic(http.ErrAbortHandler) // the connection is closing
		}
		defer share.Release(1)
		next.ServeHTTP(w, r)
	})
}

// InsideHandler is like RemoteHandler, but for requests from inside a run's container. The only credential that it
// accepts is that run's token.
func (a *API) InsideHandler(run string) http.Handler {
	remote := a.RemoteHandler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.WithContext(access.WithRun(r.Context(), run))
		r.Host = model.InsideHost // ignore the client's hostname, which could route the request to a web app
		_, path := cutWorkspacePrefix(r.URL.EscapedPath())
		if err := access.CheckInside(r, path); err != nil {
			req := a.earlyRequest(r)
			w.Header().Set("X-Request-Id", req.ID)
			api.WriteError(w, r.WithContext(api.WithRequest(r.Context(), req)), err)
			return
		}
		remote.ServeHTTP(w, r)
	})
}
