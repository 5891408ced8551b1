package server

import (
	"cmp"
	"net/http"
	"strconv"

	"berth/api"
	"berth/api/access"
	"berth/api/native"
	"berth/model"
	"berth/model/stream"
)

// registerLocal registers the routes that show this node's runs to an operator on the node itself. They aren't part of
// the published API.
func (a *API) registerLocal(mux *http.ServeMux) {
	if a.LocalView == nil {
		return
	}
	mux.Handle("GET /local/runs", a.forLocalAdmin(func(w http.ResponseWriter, r *http.Request) error {
		writeJSON(w, a.LocalView(r.Context()))
		return nil
	}))
	mux.Handle("GET /local/runs/{run}/logs", a.forLocalAdmin(a.writeLocalLogs))
}

// forLocalAdmin wraps handle so that it only admits callers who can read all of this node's logs anyway: users of a
// server's control socket, and root on a worker. It doesn't accept API keys, because a disconnected node can't know
// whether a key was revoked.
func (a *API) forLocalAdmin(handle func(http.ResponseWriter, *http.Request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, err := access.PrincipalOf(r.Context())
		if err != nil {
			api.WriteError(w, r, err)
			return
		}

		onWorker := a.Cluster == nil
		if access.HasCredential(r) || (onWorker && caller.User != "root") {
			api.WriteError(w, r, model.Errorf(model.CodeDenied, "only root can view this node's runs locally").
				Advise("Use sudo, or set BERTH_TOKEN to ask a server about your own runs"))
			return
		}

		if err := handle(w, r); err != nil {
			api.WriteError(w, r, err)
		}
	})
}

func (a *API) writeLocalLogs(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()
	tail, err := strconv.Atoi(cmp.Or(query.Get("tail"), "-1"))
	if err != nil || tail < -1 {
		return model.InvalidField("tail", "must be a number of lines (got %q)", query.Get("tail"))
	}

	lines := native.LogRange{
		Tail:       tail,
		Since:      query.Get("since"),
		Follow:     query.Get("follow") == "true",
		Timestamps: query.Get("timestamps") == "true",
	}
	spec, err := lines.LogSpec(a.Now())
	if err != nil {
		return err
	}

	ctx, stop := a.WithShutdown(r.Context())
	defer stop()

	response := &stream.Response{Writer: w, ContentType: "text/plain; charset=utf-8"}
	err = a.ShutdownError(a.LocalLogs(ctx, r.PathValue("run"), spec, response))

	// If the stream hasn't started, return the error so that it's sent as an ordinary error response.
	if answered := response.End(model.ErrorOf(err)); !answered {
		return err
	}
	return nil
}
