// Package nodeapi is the API that agents use to talk to the cluster: assignments (what to run), reports, go-aheads
// (permission to start a container) and heartbeats. The agent on a server node calls Server directly. The agent on a
// worker node uses a Client, which can call any server node.
package nodeapi

import (
	"context"
	"log/slog"
	"sync"

	"berth/internal/keyset"
	"berth/model"
	"berth/state"
)

// Cluster is what a Server needs from the rest of the cluster.
type Cluster interface {
	// View returns this server's copy of the replicated state, which may lag behind the leader's.
	View() state.View
	// Consistent returns a view that includes every change acknowledged before the call.
	Consistent(ctx context.Context) (state.View, error)
	// Propose commits a change to the replicated state through Raft.
	Propose(ctx context.Context, cmd state.Command, caller state.Caller) (state.Result, error)
	// Open decrypts a secret.
	Open(secret model.SealedSecret) (model.Secret, error)
	keyset.Source
	// Node returns a client for a node's agent.
	Node(id string) (model.NodeService, error)
	// Heartbeat passes a heartbeat to the leader.
	Heartbeat(ctx context.Context, heartbeat model.Heartbeat) error
}

// Server handles the requests of one node's agent. It remembers the last model.AssignmentView it sent, so that the next
// response needs to contain only the changes. Each agent connection has its own Server.
type Server struct {
	WriteInputs InputsFunc // must be set before ReadInputs is called

	cluster Cluster
	node    string
	log     *slog.Logger

	mu   sync.Mutex
	sent model.AssignmentView // the last response, without Upsert and Removed
	runs sentRuns             // nil until the first response is sent

	// generations holds the result of lastView.CacheGenerations, so that it's recomputed only when it changes.
	generations map[string]string
	// lastView is the state that the last response was built from.
	lastView *state.View
}

// sentRuns maps the ID of each run that the agent knows about to its owner's SSH keys. State rows are immutable, so
// comparing pointers is enough to tell whether the keys have changed.
type sentRuns map[string]*model.AuthorizedKeys

// New returns a Server for the agent of the node with the given ID.
func New(cluster Cluster, node string, log *slog.Logger) *Server {
	return &Server{cluster: cluster, node: node, log: log}
}
