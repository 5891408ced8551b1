package server

import (
	"context"
	"net/http"

	"berth/api"
	"berth/api/access"
	"berth/internal/resume"
)

const transferRoute = "GET " + api.BasePath + resume.APIPath

// Beyond these limits, the CLI sends plain requests.
const maxTransfers, maxTransfersPerUser = 64, 8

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
		defer context.AfterFunc(a.Shutdown, cancel)()

		conn := transfers.Accept(ctx, w, outer, caller.User)
		if conn == nil {
			return
		}

		conn.Serve(a.Server(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			// A reverse proxy can't see these requests, so they mustn't reach the rest of the API.
			if _, pattern := mux.Handler(r); !a.IsStreamed(pattern) && !a.HasStreamedResponse(pattern) || r.Header.Get("Upgrade") != "" {
				http.NotFound(w, r)
				return
			}

			r.RemoteAddr = outer.RemoteAddr
			r.TLS = outer.TLS
			routes.ServeHTTP(w, r)
		})))
	})
}
