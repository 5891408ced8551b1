// Package server serves berth's HTTP API. It authenticates callers, limits requests and connections, and dispatches to
// the handlers. It runs on both kinds of node. A server has a copy of the cluster state and answers requests itself. A
// worker doesn't, so it forwards most requests to a server.
package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/images"
	"berth/api/native"
	"berth/internal/connlimit"
	"berth/model"
	"berth/state"
)

// API serves HTTP. All methods are safe for concurrent use.
type API struct {
	*api.Service
	handler     http.Handler
	ownerShares sync.Map // maps a username to the semaphore that limits that user's containers (see withOwnerShare)
}

// nativeRoutes returns the routes of berth's own API. They're built once and shared by every API in the process.
var nativeRoutes = sync.OnceValue(func() *api.Routes {
	return api.NewNativeRoutes(func(r *api.Router) {
		native.Register(r)
		images.Register(r)
	})
})

// New returns an API with all routes registered. It doesn't start any goroutines.
func New(c api.Config) (*API, error) {
	s, err := api.NewService(c)
	if err != nil {
		return nil, err
	}

	// The gate authenticates and rate-limits callers, and proxies requests to web apps and services.
	s.Gate = access.New(c.Config, access.API{
		Cluster:    s.Cluster,
		Log:        s.Log,
		Now:        s.Now,
		Shutdown:   s.Shutdown,
		Responses:  &s.Responses,
		WriteError: api.WriteError,
		StatusOf:   func(err error) int { return api.ProblemOf(err).Status },
		FindWorkspace: func(r *http.Request, caller access.Principal) (*model.Workspace, error) {
			view := &api.View{View: s.Cluster.View(), Service: s, Caller: caller}
			return view.FindWorkspace(r.Header.Get("X-Berth-Workspace"))
		},
		ObserveServiceRequest: s.ObserveServiceRequest,
		ExpectedStart: func(v state.View, run string) (time.Time, bool) {
			return expectedStart(&api.View{View: v, Service: s}, run)
		},
		StartPath: func(v state.View, caller access.Principal, inst *model.Instance, port *model.Port) (string, error) {
			return native.StartPath(&api.View{View: v, Service: s, Caller: caller}, inst, port)
		},
	})

	a := &API{Service: s}
	if onWorker := c.WorkerStatus != nil; onWorker {
		a.serveWorker()
		return a, nil
	}

	mux := http.NewServeMux()
	s.Serve(mux, nativeRoutes())
	// Dialects are other products' APIs that berth also implements.
	for _, d := range c.Dialects {
		s.Serve(mux, d.Routes())
	}

	a.registerHealth(mux, a.checkReady)
	a.registerLocal(mux)
	s.Gate.Register(mux)
	routes := a.withRequest(mux, "path not found. For all paths, see GET /openapi.json")
	a.registerTransfers(mux, routes)

	// A request passes through these from the bottom up.
	a.handler = withDeviceNames(routes)
	a.handler = a.withServicePaths(a.handler)
	a.handler = withWorkspacePrefix(a.handler)
	a.handler = a.withWebApps(a.handler)
	a.handler = a.withProxy(a.handler)
	return a, nil
}

// Run periodically records in the Raft log when each API key was last used, until ctx is done.
func (a *API) Run(ctx context.Context) error { return a.Gate.Run(ctx) }

// SaveSetups saves the images of finished setup jobs whenever this server is the leader, until ctx is done.
func (a *API) SaveSetups(ctx context.Context) error { return native.SaveSetups(ctx, a.Service) }

// Handler returns the handler for all routes. It identifies the caller from the request's context (WithPrincipal) or
// from a credential in the request.
func (a *API) Handler() http.Handler { return a.handler }

// These are the HTTP server's limits. There is no write timeout, because event streams and long polls stay open.
// Instead, each write to a stream has its own deadline. Package connlimit limits anonymous callers.
const (
	headerTimeout = 10 * time.Second
	idleTimeout   = 2 * time.Minute
	maxHeader     = 64 << 10
)

// Server returns an HTTP server for one of this API's handlers. Shutting down any server returned by this method ends
// all of the API's long polls and streams, including those on its other servers.
func (a *API) Server(h http.Handler) *http.Server {
	s := &http.Server{
		Handler:           connlimit.CountRequests(connlimit.LimitUnreadBody(h)),
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          slog.NewLogLogger(a.Log.Handler(), slog.LevelDebug),
	}
	connlimit.Watch(s)
	s.RegisterOnShutdown(a.StartShutdown)
	return s
}

// Wait blocks until all WebSockets are closed, which http.Server.Shutdown doesn't wait for.
func (a *API) Wait(ctx context.Context) error {
	ended := make(chan struct{})
	go func() {
		a.Streams.Wait()
		close(ended)
	}()

	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// RemoteHandler is like Handler, but for clients on other machines. Unlike local clients, they need an API key to read
// /metrics.
func (a *API) RemoteHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a.handler.ServeHTTP(w, r.WithContext(access.WithRemoteClient(r.Context())))
	})
}

// ForwardedHandler is like RemoteHandler, but for requests that workers forward. It trusts the client address in
// X-Forwarded-For, which the other handlers ignore.
func (a *API) ForwardedHandler() http.Handler {
	remote := a.RemoteHandler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The header is missing if the client used the worker's control socket.
		if client := r.Header.Get("X-Forwarded-For"); client != "" {
			r = r.WithContext(r.Context()) // a shallow copy
			r.RemoteAddr = net.JoinHostPort(client, "0")
		}

		if run := r.Header.Get(runHeader); run != "" {
			r = r.WithContext(access.WithRun(r.Context(), run))
		}
		r.Header.Del(runHeader)
		remote.ServeHTTP(w, r)
	})
}
