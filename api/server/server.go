// Package server serves berth's HTTP API. It authenticates callers, limits requests and connections, and dispatches to
// the handlers. On a worker, it proxies requests to a server.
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
	ownerShares sync.Map // see withOwnerShare
}

var nativeRoutes = sync.OnceValue(func() *api.Routes {
	return api.NewNativeRoutes(func(r *api.Router) {
		native.Register(r)
		images.Register(r)
	})
})

// New registers all routes. It starts nothing.
func New(c api.Config) (*API, error) {
	s, err := api.NewService(c)
	if err != nil {
		return nil, err
	}

	s.Gate = access.New(c.Config, access.API{
		Cluster:    s.Cluster,
		Log:        s.Log,
		Now:        s.Now,
		Shutdown:   s.Shutdown,
		WriteError: api.WriteError,
		StatusOf:   func(err error) int { return api.ProblemOf(err).Status },
		FindWorkspace: func(r *http.Request, caller access.Principal) (*model.Workspace, error) {
			return (&api.View{
				View:    s.Cluster.View(),
				Service: s,
				Caller:  caller,
			}).FindWorkspace(r.Header.Get("X-Berth-Workspace"))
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
	if c.WorkerStatus != nil {
		a.serveWorker()
		return a, nil
	}

	mux := http.NewServeMux()
	s.Serve(mux, nativeRoutes())
	for _, d := range c.Dialects {
		s.Serve(mux, d.Routes())
	}

	a.registerHealth(mux, a.checkReady)
	a.registerLocal(mux)
	s.Gate.Register(mux)
	routes := a.withRequest(mux, "path not found. For all paths, see GET /openapi.json")
	a.registerTransfers(mux, routes)
	a.handler = a.withProxy(a.withWebApps(withWorkspacePrefix(a.withServicePaths(withDeviceNames(routes)))))
	return a, nil
}

// Run writes the last use of API keys to the Raft log from time to time, until ctx ends.
func (a *API) Run(ctx context.Context) error { return a.Gate.Run(ctx) }

// Handler returns the handler of all routes. The caller comes from the request's context
// (WithPrincipal) or from a credential in the request.
func (a *API) Handler() http.Handler { return a.handler }

// Limits of an HTTP server. There is no write timeout, since event streams and long polls last
// long: each write to a stream has its own deadline. The package connlimit limits the requests of
// callers who aren't known.
const (
	headerTimeout = 10 * time.Second
	idleTimeout   = 2 * time.Minute
	maxHeader     = 64 << 10
)

// Server returns an HTTP server for a handler of this API. Shutdown of any such server ends all
// long polls and streams of the API.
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

// Wait returns after the end of all websockets. http.Server.Shutdown doesn't wait for
// websockets.
func (a *API) Wait(ctx context.Context) error {
	ended := make(chan struct{})
	go func() { a.Streams.Wait(); close(ended) }()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// RemoteHandler is Handler for clients on other hosts. There, /metrics needs a key too.
func (a *API) RemoteHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a.handler.ServeHTTP(w, r.WithContext(access.WithRemoteClient(r.Context())))
	})
}

// ForwardedHandler is RemoteHandler for requests that workers pass on. A worker sends the address
// of the client in X-Forwarded-For. From other clients, this header has no effect.
func (a *API) ForwardedHandler() http.Handler {
	remote := a.RemoteHandler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if client := r.Header.Get("X-Forwarded-For"); client != "" { // absent: a client of the worker's control socket
			r = r.WithContext(r.Context())
			r.RemoteAddr = net.JoinHostPort(client, "0")
		}
		if run := r.Header.Get(runHeader); run != "" {
			r = r.WithContext(access.WithRun(r.Context(), run))
		}
		r.Header.Del(runHeader)
		remote.ServeHTTP(w, r)
	})
}
