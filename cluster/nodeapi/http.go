package nodeapi

import (
	"context"
	"net/http"

	"berth/cluster/link"
	"berth/gpu"
	"berth/model"
)

// Paths of a Server in a session between two nodes.
const (
	pathAssignments = "/node/assignments"
	pathReport      = "/node/report"
	pathGoAhead     = "/node/go-ahead"
	pathHeartbeat   = "/node/beat"
	pathUpload      = "/node/upload"
	pathInputs      = "/node/inputs"
	pathBlob        = "/node/blob"
)

// ServerAddress is the address of a server's port.
type ServerAddress struct {
	Node    string `json:"node"`
	Address string `json:"address"`
}

// ClusterInfo is the answer to a heartbeat of a node.
type ClusterInfo struct {
	Servers []ServerAddress `json:"servers"`
	// ServerAddresses are where a node searches for servers whose addresses have changed. They may have DNS names.
	ServerAddresses []string `json:"server_addresses,omitempty"`
	Role            string   `json:"role,omitempty"` // that the node is to have
}

// Handler answers the HTTP requests of a Client.
type Handler struct {
	ClusterInfo func(node string) ClusterInfo
	// WhileCurrent returns a context that ends when this server has lost contact with the
	// leader. Then its assignments are old, reports don't reach the leader, and the agent must use the next
	// server.
	WhileCurrent func(context.Context) (context.Context, context.CancelFunc)
	// Reports limits the reports and heartbeats of all nodes.
	Reports *RequestLimiter
}

// Limits for the bodies of a node's requests.
const (
	MaxQuestionBytes  = 4 << 10 // of a request that isn't a report or a heartbeat
	maxHeartbeatBytes = 1 << 20
	maxReportBytes    = model.MaxReportBytes
)

// Register answers the requests of a Client with a Server.
func (h Handler) Register(mux *http.ServeMux, s *Server) {
	handle := func(path string, maxBytes int64, handler http.Handler) {
		mux.Handle(path, http.MaxBytesHandler(handler, maxBytes))
	}

	quota := h.Reports.quotaOf(s.node)
	handle(pathAssignments, MaxQuestionBytes,
		limitOpen(quota.assignments, handleWhile(h.WhileCurrent, func(ctx context.Context, after gpu.Epoch) (wireAssignments, error) {
			view, err := s.Assignments(ctx, after)
			return toWire(view), err
		})))

	handle(pathReport, maxReportBytes, h.Reports.limit(s.node, handleWhile(h.WhileCurrent, func(ctx context.Context, in model.Report) (struct{}, error) {
		return struct{}{}, s.Report(ctx, in)
	})))

	handle(pathGoAhead, MaxQuestionBytes, handleWhile(h.WhileCurrent, func(ctx context.Context, in goAheadRequest) (model.GoAheadAnswer, error) {
		return s.GoAhead(ctx, in.Run, in.Sent)
	}))

	handle(pathUpload, MaxQuestionBytes, limitOpen(quota.uploads, link.Handle(func(ctx context.Context, in uploadRequest) (link.RawBytes, error) {
		return s.ReadUpload(ctx, in.Run, in.Offset)
	})))

	handle(pathInputs, MaxQuestionBytes, limitOpen(quota.inputs, link.HandleDownload(s.ReadInputs)))
	handle(pathBlob, MaxQuestionBytes, limitOpen(quota.blobs, link.Handle(s.ReadBlob)))
	handle(pathHeartbeat, maxHeartbeatBytes, limitOpen(quota.beats, link.Handle(func(ctx context.Context, in model.Heartbeat) (ClusterInfo, error) {
		return h.ClusterInfo(s.node), s.Heartbeat(ctx, in)
	})))
}

// handleWhile is link.Handle for requests that need a context of Handler.WhileCurrent.
func handleWhile[In, Out any](current func(context.Context) (context.Context, context.CancelFunc), f func(context.Context, In) (Out, error)) http.Handler {
	return link.Handle(func(ctx context.Context, in In) (Out, error) {
		ctx, cancel := current(ctx)
		defer cancel()
		return f(ctx, in)
	})
}

// goAheadRequest asks for the permission to start the container of a run.
type goAheadRequest struct {
	Run  string              `json:"run"`
	Sent model.BootTimestamp `json:"sent"`
}

// wireAssignments is a model.AssignmentView in JSON together with its secrets, which the JSON of the view itself leaves
// out. Only the node of a run gets the secrets. Secrets are sent as bytes: as text, JSON needs up to six times the
// space, and the size of an answer is limited.
type wireAssignments struct {
	View    model.AssignmentView         `json:"view"`
	Secrets map[string]map[string][]byte `json:"secrets,omitempty"` // by run and variable
	Logins  map[string]*link.Login       `json:"logins,omitempty"`  // by run
}

func toWire(view model.AssignmentView) wireAssignments {
	w := wireAssignments{View: view, Secrets: map[string]map[string][]byte{}, Logins: map[string]*link.Login{}}
	for i := range view.Upsert {
		a := &view.Upsert[i]
		for name, s := range a.Secrets {
			if w.Secrets[a.Run] == nil {
				w.Secrets[a.Run] = map[string][]byte{}
			}
			w.Secrets[a.Run][name] = []byte(s.Reveal())
		}

		if l := a.Login; l != nil {
			w.Logins[a.Run] = link.NewLogin(l)
		}
	}
	return w
}

func (w *wireAssignments) view() model.AssignmentView {
	for i := range w.View.Upsert {
		a := &w.View.Upsert[i]
		for name, text := range w.Secrets[a.Run] {
			if a.Secrets == nil {
				a.Secrets = map[string]model.Secret{}
			}
			a.Secrets[name] = model.NewSecret(string(text))
		}
		a.Login = w.Logins[a.Run].Registry()
	}
	return w.View
}

type uploadRequest struct {
	Run    string `json:"run"`
	Offset int64  `json:"offset"`
}
