// Package nodeapi is the API that agents use to talk to the cluster: assignments (what to run), reports, go-aheads
// (permission to start a container) and heartbeats. On a server, the agent calls Server directly. On a worker, it uses
// a Client, which can call any server.
package nodeapi

import (
	"context"
	"log/slog"
	"sync"

	"berth/internal/keyset"
	"berth/model"
	"berth/state"
)

// Cluster is the part of the cluster behind a Server.
type Cluster interface {
	View() state.View
	// Consistent returns a view with everything acknowledged before the call.
	Consistent(ctx context.Context) (state.View, error)
	Propose(ctx context.Context, cmd state.Command, caller state.Caller) (state.Result, error)
	// Open decrypts a secret.
	Open(secret model.SealedSecret) (model.Secret, error)
	keyset.Source
	// Node returns the agent of a node.
	Node(id string) (model.NodeService, error)
	// Heartbeat passes a heartbeat to the leader.
	Heartbeat(ctx context.Context, heartbeat model.Heartbeat) error
}

// Server answers the agent of one node. It remembers the last model.AssignmentView that it has sent, so that the next
// answer needs only the changes. Each connection of an agent has its own Server.
type Server struct {
	WriteInputs InputsFunc // must be set before ReadInputs is called

	cluster Cluster
	node    string
	log     *slog.Logger

	mu   sync.Mutex
	sent model.AssignmentView // the latest view, without Upsert and Removed
	runs sentRuns             // nil: no view was sent yet

	generations map[string]string // of caches, as of lastView
	lastView    *state.View
}

// sentRuns has the runs of the last view by id, with the SSH keys of their owners. Rows of the state are immutable, so
// comparing the pointers shows whether the keys have changed.
type sentRuns map[string]*model.AuthorizedKeys

// New returns a Server for the agent of a node.
func New(cluster Cluster, node string, log *slog.Logger) *Server {
	return &Server{cluster: cluster, node: node, log: log}
}
