package server

import (
	"context"
	"encoding/json"
	"net/http"
	goruntime "runtime"

	"berth/api"
	"berth/api/access"
	"berth/api/inflight"
	"berth/model"
	"berth/state"
)

// registerHealth registers the health, version and metrics endpoints. checkReady returns nil if this node is ready, and
// otherwise an error that says why it isn't.
func (a *API) registerHealth(mux *http.ServeMux, checkReady func(context.Context) error) {
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, map[string]string{"status": "alive"})
	})

	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		// Have a load balancer send new requests to another node while this one finishes its responses.
		if a.Responses.IsFinishing() {
			api.WriteError(w, r, inflight.ErrRestarting)
			return
		}
		if err := checkReady(r.Context()); err != nil {
			api.WriteError(w, r, err)
			return
		}
		writeJSON(w, map[string]string{"status": "ready"})
	})

	mux.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, model.VersionInfo{
			Version:        a.Version,
			GoVersion:      goruntime.Version(),
			ClusterVersion: state.Version,
		})
	})

	if a.Metrics != nil {
		mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) {
			if err := access.CheckMetrics(r.Context()); err != nil {
				api.WriteError(w, r, err)
				return
			}
			a.Metrics.ServeHTTP(w, r)
		})
	}
}

// checkReady fails unless the leader is known and the server's own node accepts runs.
func (a *API) checkReady(ctx context.Context) error {
	v := a.Cluster.Current(ctx)
	if a.Cluster.Status().Leader == "" {
		return model.Errorf(model.CodeUnavailable, "no cluster leader")
	}
	if v.Cluster() == nil {
		return model.Errorf(model.CodeUnavailable, "the cluster isn't initialized yet")
	}

	n := v.Node(a.NodeID)
	switch {
	case n == nil:
		return model.Errorf(model.CodeUnavailable, "this node's agent hasn't reported yet")
	case !n.Ready:
		return model.Errorf(model.CodeUnavailable, "this node isn't ready (%s): %s", n.Reason, n.Message)
	}
	return nil
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only when the client is gone
}
