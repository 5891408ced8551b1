package nodeapi

import (
	"context"
	"io"
	"net/http"

	"berth/cluster/link"
	"berth/gpu"
	"berth/model"
)

// The HTTP paths of a Server's methods. Requests arrive over an established connection between two nodes.
const (
	pathAssignments   = "/node/assignments"
	pathReport        = "/node/report"
	pathGoAhead       = "/node/go-ahead"
	pathHeartbeat     = "/node/beat"
	pathUpload        = "/node/upload"
	pathUploadChanges = "/node/upload-changes"
	pathInputs        = "/node/inputs"
	pathBlob          = "/node/blob"
)

// ServerAddress is the network address at which a server listens for other nodes.
type ServerAddress struct {
	Node    string `json:"node"`
	Address string `json:"address"`
}

// ClusterInfo is the response to a node's heartbeat.
type ClusterInfo struct {
	Servers []ServerAddress `json:"servers"`
	// ServerAddresses are where the node looks for servers whose addresses have changed. They may be DNS names.
	ServerAddresses []string `json:"server_addresses,omitempty"`
	// Role is the role that the node should have.
	Role string `json:"role,omitempty"`
}

// Handler serves a Client's HTTP requests.
type Handler struct {
	// ClusterInfo returns the response to a node's heartbeat.
	ClusterInfo func(node string) ClusterInfo
	// WhileCurrent returns a context that is canceled when this server loses contact with the leader. From then on,
	// the server's assignments are stale and reports can't reach the leader, so the agent must switch servers.
	WhileCurrent func(context.Context) (context.Context, context.CancelFunc)
	// Reports applies the per-node request limits. Despite its name, it covers other requests as well as reports.
	Reports *RequestLimiter
}

// Size limits for request bodies.
const (
	MaxQuestionBytes  = 4 << 10 // for everything except reports, heartbeats and lists of chunks
	maxHeartbeatBytes = 1 << 20
	maxReportBytes    = model.MaxReportBytes
)

// Register adds routes to mux that pass a Client's requests to s.
func (h Handler) Register(mux *http.ServeMux, s *Server) {
	assignments := handleWhile(h.WhileCurrent, func(ctx context.Context, after gpu.Epoch) (wireAssignments, error) {
		view, err := s.Assignments(ctx, after)
		return toWire(view), err
	})
	report := handleWhile(h.WhileCurrent, func(ctx context.Context, in model.Report) (struct{}, error) {
		return struct{}{}, s.Report(ctx, in)
	})
	goAhead := handleWhile(h.WhileCurrent, func(ctx context.Context, in goAheadRequest) (model.GoAheadAnswer, error) {
		return s.GoAhead(ctx, in.Run, in.Sent)
	})
	upload := link.Handle(func(ctx context.Context, in uploadRequest) (link.RawBytes, error) {
		return s.ReadUpload(ctx, in.Run, in.Offset)
	})
	uploadChanges := link.HandleDownload(func(ctx context.Context, in changesRequest, w io.Writer) error {
		return s.ReadUploadChanges(ctx, in.Run, in.Known, w)
	})
	inputs := link.HandleDownload(s.ReadInputs)
	blob := link.Handle(s.ReadBlob)
	heartbeat := link.Handle(func(ctx context.Context, in model.Heartbeat) (ClusterInfo, error) {
		info := h.ClusterInfo(s.node)
		return info, s.Heartbeat(ctx, in)
	})

	handle := func(path string, maxBytes int64, handler http.Handler) {
		mux.Handle(path, http.MaxBytesHandler(handler, maxBytes))
	}
	quota := h.Reports.quotaOf(s.node)
	handle(pathAssignments, MaxQuestionBytes, limitConcurrent(quota.assignments, assignments))
	handle(pathReport, maxReportBytes, h.Reports.limit(s.node, report))
	handle(pathGoAhead, MaxQuestionBytes, goAhead)
	handle(pathUpload, MaxQuestionBytes, limitConcurrent(quota.uploads, upload))
	handle(pathUploadChanges, maxChangesRequestBytes, limitConcurrent(quota.uploads, uploadChanges))
	handle(pathInputs, MaxQuestionBytes, limitConcurrent(quota.inputs, inputs))
	handle(pathBlob, MaxQuestionBytes, limitConcurrent(quota.blobs, blob))
	handle(pathHeartbeat, maxHeartbeatBytes, limitConcurrent(quota.heartbeats, heartbeat))
}

// handleWhile is like link.Handle, but derives f's context with whileCurrent (see Handler.WhileCurrent).
func handleWhile[In, Out any](
	whileCurrent func(context.Context) (context.Context, context.CancelFunc),
	f func(context.Context, In) (Out, error),
) http.Handler {
	return link.Handle(func(ctx context.Context, in In) (Out, error) {
		ctx, cancel := whileCurrent(ctx)
		defer cancel()
		return f(ctx, in)
	})
}

// goAheadRequest asks for permission to start a run's container.
type goAheadRequest struct {
	Run  string              `json:"run"`
	Sent model.BootTimestamp `json:"sent"`
}

// wireAssignments is the JSON form of a model.AssignmentView together with its secrets, which the view's own JSON
// omits. A run's secrets go only to the node that the run is assigned to. They're sent as bytes because JSON escaping
// can make a string six times as long, and responses have a size limit.
type wireAssignments struct {
	View    model.AssignmentView         `json:"view"`
	Secrets map[string]map[string][]byte `json:"secrets,omitempty"` // keyed by run ID, then variable name
	Logins  map[string]*link.Login       `json:"logins,omitempty"`  // keyed by run ID
}

// toWire returns view together with the secrets and registry credentials of its assignments.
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

		if login := a.Login; login != nil {
			w.Logins[a.Run] = link.NewLogin(login)
		}
	}
	return w
}

// view puts the secrets back into their assignments and returns the view. It's the inverse of toWire.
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
