package server

import (
	"context"
	"errors"
	"net/http"
	"net/http/httputil"

	"berth/api"
	"berth/api/access"
	"berth/api/openapi"
	"berth/internal/connlimit"
	"berth/model"
)

// serveWorker registers the routes of a worker, which has no copy of the cluster state. The worker forwards three kinds
// of requests to a server: those with a credential, browser sign-ins, and those for a web app or service. It answers
// the rest itself, but only with information about this node.
func (a *API) serveWorker() {
	mux := http.NewServeMux()
	a.registerHealth(mux, func(context.Context) error {
		// A worker isn't ready while it can't reach a server, or has new hardware that an admin must accept.
		for _, w := range a.WorkerStatus().Warnings {
			if w.Code == model.WarningNoServer || w.Code == model.WarningHardwareWaiting {
				return model.Errorf(model.CodeUnavailable, "%s", w.Message)
			}
		}
		return nil
	})

	a.registerLocal(mux)
	a.Gate.Register(mux)
	mux.HandleFunc("GET "+api.BasePath+"/status", func(w http.ResponseWriter, r *http.Request) {
		if _, err := access.PrincipalOf(r.Context()); err != nil {
			api.WriteError(w, r, err)
			return
		}
		writeJSON(w, openapi.ForClients(a.WorkerStatus()))
	})

	const unknownPath = "a worker's control socket only supports the status, ps and logs commands. " +
		"Set BERTH_TOKEN to have requests forwarded to a server, or run the command on a server"
	local := withWorkspacePrefix(a.withRequest(mux, unknownPath))
	forward := a.proxyToServer()

	a.handler = a.withProxy(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		needsServer := !localPaths[r.URL.Path] && access.HasCredential(r)
		if needsServer || a.isForContainer(r) || access.IsSignIn(r.URL.Path) {
			forward.ServeHTTP(w, r)
			return
		}
		local.ServeHTTP(w, r)
	}))
}

// localPaths lists the paths that every node serves itself, even a worker.
var localPaths = map[string]bool{"/livez": true, "/readyz": true, "/version": true, "/metrics": true}

// errNotAPI means that a response lacks the request ID that all API responses have.
var errNotAPI = errors.New("the server's API isn't ready")

// maxForwarded is the maximum number of requests that a worker forwards at once. The worker's multiplexed connection to
// a server allows twice as many streams, so the worker's own requests never have to wait.
const maxForwarded = 512

// proxyToServer returns a handler that forwards requests from a worker to a server. It doesn't pass on the worker's own
// identity, because a local user on a worker has no rights in the cluster.
func (a *API) proxyToServer() http.Handler {
	slots := make(chan struct{}, maxForwarded)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		req := a.earlyRequest(r)
		ctx, stop := a.WithShutdown(api.WithRequest(r.Context(), req))
		defer stop()

		// Take a slot, or reject the request if none is free.
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		default:
			w.Header().Set("X-Request-Id", req.ID)
			api.WriteError(w, r.WithContext(ctx), model.Errorf(model.CodeTooManyRequests,
				"this worker is forwarding too many requests (max %d)", maxForwarded).
				Advise("Close some event streams, logs or port forwards, or connect to a server directly"))
			return
		}

		// Anonymous and authenticated connections have separate limits. A worker can't check keys, so it counts the
		// connection as authenticated until the server answers.
		conn := connlimit.FromContext(r.Context())
		conn.SetClient("callers with an API key") // undone below if the server refuses the key
		a.Streams.Add(1)
		defer a.Streams.Done()

		r = r.WithContext(ctx)
		fail := func(w http.ResponseWriter, r *http.Request, err error) {
			w.Header().Set("X-Request-Id", req.ID)
			api.WriteError(w, r, model.Errorf(model.CodeUnavailable, "can't forward the request to a server: %v", err).
				Advise("To see what runs on this node, run 'sudo berth ps' without an API key"))
		}

		transport := a.ServerTransport()
		if transport == nil {
			fail(w, r, errors.New("no server is reachable"))
			return
		}

		transport, endResponse, err := a.trackResponse(r, transport)
		if err != nil {
			w.Header().Set("X-Request-Id", req.ID)
			api.WriteError(w, r, err)
			return
		}
		defer endResponse()

		// Without full duplex, net/http would read a whole upload before the client could see an early error.
		_ = http.NewResponseController(w).EnableFullDuplex()
		proxy := &httputil.ReverseProxy{
			Rewrite: func(p *httputil.ProxyRequest) {
				p.SetXForwarded()
				p.Out.Header.Set(runHeader, access.RunOf(ctx))
				p.Out.Header.Set("X-Request-Id", req.ID)
			},
			Transport:     transport,
			FlushInterval: -1, // send events and logs immediately
			ModifyResponse: func(res *http.Response) error {
				if res.Header.Get("X-Request-Id") == "" {
					return errNotAPI
				}
				if res.StatusCode == http.StatusUnauthorized || access.IsSignIn(r.URL.Path) {
					conn.ClearClient()
				}
				return nil
			},
			ErrorHandler: fail,
		}
		proxy.ServeHTTP(w, r)
	})
}
