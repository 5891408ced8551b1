package server

import (
	"context"
	"net/http"

	"berth/api"
	"berth/api/access"
	"berth/internal/resume"
)

// The CLI sends uploads and downloads over a resumable connection, which survives network interruptions. It opens the
// connection with an outer request to transferRoute, and then sends ordinary HTTP requests inside it.

const transferRoute = "GET " + api.BasePath + resume.APIPath

// These constants limit the number of resumable connections. Once a limit is reached, the CLI falls back to plain
// requests.
const (
	maxTransfers        = 64
	maxTransfersPerUser = 8
)

// registerTransfers accepts resumable connections from the CLI, and passes the requests inside them to routes. An inner
// request doesn't inherit the outer one's identity, only its address and TLS state, so it's authenticated and
// rate-limited like any other request.
func (a *API) registerTransfers(mux *http.ServeMux, routes http.Handler) {
	transfers := &resume.Server{
		Config:           resume.Config{Timeout: resume.APITimeout},
		MaxConns:         maxTransfers,
		MaxConnsPerOwner: maxTransfersPerUser,
	}

	mux.HandleFunc(transferRoute, func(w http.ResponseWriter, outer *http.Request) {
		caller, err := access.PrincipalOf(outer.Context())
		if err != nil {
			api.WriteError(w, outer, err)
			return
		}

		// Don't derive the context from the outer request, whose identity the inner requests must not inherit.
		ctx, cancel := context.WithCancel(access.WithRemoteClient(context.Background()))
		defer cancel()
		stop := context.AfterFunc(a.Shutdown, cancel)
		defer stop()

		conn := transfers.Accept(ctx, w, outer, caller.User)
		if conn == nil {
			return // there's no new connection to serve
		}

		inner := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			// Allow only uploads and downloads. The operator's reverse proxy can't see the inner requests, so they must
			// not reach the rest of the API.
			_, pattern := mux.Handler(r)
			isTransfer := a.IsStreamed(pattern) || a.HasStreamedResponse(pattern)
			if !isTransfer || r.Header.Get("Upgrade") != "" {
				http.NotFound(w, r)
				return
			}

			r.RemoteAddr = outer.RemoteAddr
			r.TLS = outer.TLS
			routes.ServeHTTP(w, r)
		})
		conn.Serve(a.Server(inner))
	})
}
