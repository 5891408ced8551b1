package server

import (
	"context"
	"net/http"

	"berth/api"
	"berth/api/access"
	"berth/internal/resume"
)

const transferRoute = "GET " + api.BasePath + resume.APIPath

// These limit the number of resumable connections. Beyond them, the CLI falls back to plain requests.
const (
	maxTransfers        = 64
	maxTransfersPerUser = 8
)

// registerTransfers accepts resumable connections from the CLI, and passes the uploads and downloads inside them to
// routes. Those only inherit the client's address, so each is authenticated and limited like any other request.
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

		ctx, cancel := context.WithCancel(access.WithRemoteClient(context.Background()))
		defer cancel()
		stop := context.AfterFunc(a.Shutdown, cancel)
		defer stop()

		conn := transfers.Accept(ctx, w, outer, caller.User)
		if conn == nil {
			return
		}

		inner := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			// A reverse proxy can't see these requests, so they mustn't reach the rest of the API.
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
