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

// maxInsideConnections limits the connections of one container. Further ones wait.
const maxInsideConnections = 512

// runHeader tells a server which run's container a forwarded request came from. It's only trusted from workers.
const runHeader = "X-Berth-Run"

// ServeInside serves the API on a listener in a run's network namespace. When ctx is done, it closes the listener and
// its connections.
func (a *API) ServeInside(ctx context.Context, run, owner string, l net.Listener) error {
	s := a.Server(a.withOwnerShare(owner, a.InsideHandler(run)))
	s.BaseContext = func(net.Listener) context.Context { return ctx }
	defer func() { _ = s.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	defer stop()

	return s.Serve(netutil.LimitListener(l, maxInsideConnections))
}

// withOwnerShare keeps one user's containers from taking all of a worker's maxForwarded requests. Further ones wait.
func (a *API) withOwnerShare(owner string, next http.Handler) http.Handler {
	if a.WorkerStatus == nil {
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

// InsideHandler is RemoteHandler for a run's container. It accepts only the run's token.
func (a *API) InsideHandler(run string) http.Handler {
	remote := a.RemoteHandler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.WithContext(access.WithRun(r.Context(), run))
		r.Host = model.InsideHost // another name could select a web app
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
