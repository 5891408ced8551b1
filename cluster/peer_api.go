package cluster

import (
	"context"
	"crypto"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"berth/cluster/link"
	"berth/cluster/nodeapi"
	"berth/cluster/trust"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// This file routes the requests that a server receives from other nodes, its peers. They arrive on sessions: TLS
// connections that carry HTTP requests in both directions. Each node runs an agent, which manages that node's
// containers. Agents call servers, and servers call agents.

const (
	pathCertificate = "/node/certificate"
	pathGPUHistory  = "/server/gpu-history"
)

// SetAPI sets the handler for API requests that workers forward. Each request carries its user's credentials.
func (c *Cluster) SetAPI(api http.Handler) { c.api.Store(&api) }

// SetInputs sets the function that sends a node the input files for a run (one execution of a workload).
func (c *Cluster) SetInputs(write nodeapi.InputsFunc) { c.inputs.Store(&write) }

// SetAgent sets this node's own agent. All other agents are reached through sessions.
func (c *Cluster) SetAgent(agent model.NodeService) { c.agent.Store(&agent) }

// Node returns a node's agent. It fails with CodeNotFound if the cluster has no such node, and with CodeUnavailable if
// the agent isn't connected.
func (c *Cluster) Node(id string) (model.NodeService, error) {
	if agent := c.agent.Load(); agent != nil && id == c.cfg.NodeID {
		return *agent, nil
	}
	if conn := c.network.mesh.newest(id); conn != nil {
		return conn.agent, nil
	}

	node := c.View().Node(id)
	if node == nil {
		return nil, model.Errorf(model.CodeNotFound, "node %q not found", id).
			Advise("To list nodes: `berth admin node ls`")
	}
	return nil, model.Errorf(model.CodeUnavailable, "node %s isn't connected", node.Name).
		Advise("Check that berthd is running on it")
}

// GPUHistoryOf returns the result of Config.GPUHistory on another server.
func (c *Cluster) GPUHistoryOf(ctx context.Context, server string, day model.Day) (history json.RawMessage, err error) {
	client := c.network.mesh.client(server)
	if client == nil {
		return nil, model.Errorf(model.CodeUnavailable, "server %s isn't connected", server)
	}
	err = link.Call(ctx, client, pathGPUHistory, day, &history)
	return history, err
}

// AgentServer returns a new nodeapi.Server that answers requests from node's agent, using this server's state.
func (c *Cluster) AgentServer(node string) *nodeapi.Server {
	s := nodeapi.New(c, node, c.log)
	s.WriteInputs = func(ctx context.Context, view state.View, run *model.Run, w io.Writer) error {
		if write := c.inputs.Load(); write != nil {
			return (*write)(ctx, view, run, w)
		}
		return model.Errorf(model.CodeUnavailable, "server is still starting")
	}
	return s
}

// peerSession is the part of link.Session that peerHandler needs.
type peerSession interface {
	Peer() trust.Peer
	PublicKey() crypto.PublicKey
	Expired() bool
}

// peerHandler returns the handler for requests from the other end of a session. Any node may use the agents' API and
// forward its users' API requests. Servers may also use the paths in addServerRoutes.
func (c *Cluster) peerHandler(s peerSession) http.Handler {
	mux := http.NewServeMux()
	peer := s.Peer()

	// A node with an expired certificate may only ask for a new one.
	handleCertificate := link.Handle(func(context.Context, struct{}) (certificateAnswer, error) {
		return c.issueCertificate(peer.Node, s.PublicKey())
	})
	mux.Handle(pathCertificate, http.MaxBytesHandler(handleCertificate, nodeapi.MaxQuestionBytes))
	if s.Expired() {
		return mux
	}

	agentAPI := nodeapi.Handler{
		ClusterInfo:  c.clusterInfoOf,
		WhileCurrent: c.untilLeaderLost,
		Reports:      &c.reports,
	}
	agentAPI.Register(mux, c.AgentServer(peer.Node))

	mux.Handle(pathAddresses, http.MaxBytesHandler(link.Handle(c.handleAddresses), nodeapi.MaxQuestionBytes))
	link.ServeAPI(mux, http.HandlerFunc(c.serveAPI))
	if peer.Role == trust.Server {
		c.addServerRoutes(mux, peer.Node)
	}
	return mux
}

// serveAPI handles a user's API request that another node has forwarded.
func (c *Cluster) serveAPI(w http.ResponseWriter, r *http.Request) {
	api := c.api.Load()
	if api == nil {
		w.WriteHeader(http.StatusServiceUnavailable) // the daemon is still starting
		return
	}
	(*api).ServeHTTP(w, r)
}

// addServerRoutes registers the handlers for requests that only servers may send. node is the server at the other end
// of the session.
func (c *Cluster) addServerRoutes(mux *http.ServeMux, node string) {
	mux.Handle(pathPropose, link.Handle(func(ctx context.Context, in proposedEntry) (proposedOutcome, error) {
		out, err := c.handleForwarded(ctx, in)
		// The follower is waiting to learn that its entry was committed, and Raft could take up to 100ms to tell it.
		if out.Result.Index > 0 {
			c.sendCommitIndex(ctx, node)
		}
		return out, err
	}))

	mux.Handle(pathIndex, link.Handle(func(ctx context.Context, in indexRequest) (indexAnswer, error) {
		out, err := c.handleIndex(ctx, in)
		// A follower that's behind will now wait for out.Index, so tell it right away what's committed.
		if out.Index > in.At {
			c.sendCommitIndex(ctx, node)
		}
		return out, err
	}))

	mux.Handle(pathLeaderHeartbeat, link.Handle(func(_ context.Context, in model.Heartbeat) (struct{}, error) {
		return struct{}{}, c.recordHeartbeat(in)
	}))

	mux.Handle(pathStatus, link.Handle(func(context.Context, struct{}) (serverReport, error) {
		return c.report(), nil
	}))

	mux.Handle(pathServers, link.Handle(func(ctx context.Context, _ struct{}) ([]model.Server, error) {
		return c.Servers(ctx)
	}))

	mux.Handle(pathDiverged, link.Handle(c.handleDiverged))

	if export := c.cfg.GPUHistory; export != nil {
		mux.Handle(pathGPUHistory, link.Handle(func(_ context.Context, day model.Day) (json.RawMessage, error) {
			return export(day)
		}))
	}

	mux.HandleFunc("/agent/", c.serveLocalAgent)
}

// serveLocalAgent lets other servers call this node's agent.
func (c *Cluster) serveLocalAgent(w http.ResponseWriter, r *http.Request) {
	agent, err := c.Node(c.cfg.NodeID)
	if err != nil {
		// The agent is still starting. Respond through link.Handle, which encodes the error the way callers expect.
		fail := link.Handle(func(context.Context, struct{}) (struct{}, error) { return struct{}{}, err })
		fail.ServeHTTP(w, r)
		return
	}
	link.ServeAgent(agent).ServeHTTP(w, r)
}

// maxLeaderSilence is how long a server keeps serving agents without hearing from a leader. After that its state is
// too stale, and workers have to ask another server.
const maxLeaderSilence = 3 * time.Second

// untilLeaderLost returns a context that's canceled once this server hasn't heard from a leader for maxLeaderSilence.
func (c *Cluster) untilLeaderLost(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for retry.Sleep(ctx, time.Second, nil) {
			if silence := c.Status().SinceLeader; silence > maxLeaderSilence {
				err := model.Errorf(model.CodeUnavailable, "no contact with the leader for %s", words.Duration(silence))
				cancel(err)
			}
		}
	}()
	return ctx, func() { cancel(context.Canceled) }
}
