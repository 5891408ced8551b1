package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/autopilot"
	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/internal/retry"
	"berth/state"
)

// Servers use these paths to check on each other.
const (
	pathStatus   = "/server/status"
	pathServers  = "/server/servers"
	pathDiverged = "/server/diverged"
)

// autopilotLoop keeps Raft's membership in line with the servers in the replicated state. It runs only on the leader.
// In each round it polls all servers for their health, and makes at most one change, such as adding a server or giving
// it a vote. Package autopilot decides which change to make.
type autopilotLoop struct {
	c         *Cluster
	startedAt time.Time

	// loggedIndex is the log index at which the servers' states last diverged with no majority. It keeps the same
	// divergence from being logged in every round.
	loggedIndex uint64

	mu     sync.Mutex
	health map[string]*serverHealth // keyed by node ID

	// waitingSince records when this leader started waiting for each server's first response, keyed by node ID.
	waitingSince map[string]time.Time
}

// runAutopilot runs an autopilotLoop until ctx is canceled.
func (c *Cluster) runAutopilot(ctx context.Context) {
	a := &autopilotLoop{
		c:            c,
		startedAt:    time.Now(),
		health:       map[string]*serverHealth{},
		waitingSince: map[string]time.Time{},
	}

	c.autopilot.Store(a)
	defer c.autopilot.Store(nil)

	tick := time.Tick(c.cfg.Timers.AutopilotInterval)
	for {
		a.pollServers(ctx)
		a.compareStates(ctx)
		if err := a.c.openForKnownNodes(ctx); err != nil && ctx.Err() == nil {
			retry.Warn(c.log, "failed to open the cluster port; will retry", err)
		}
		if err := a.step(ctx); err != nil && ctx.Err() == nil {
			retry.Warn(c.log, "failed to update Raft configuration; will retry", err)
		}
		if !waitFor(ctx, nil, tick) {
			return
		}
	}
}

// pollServers asks all connected servers for their status, concurrently.
func (a *autopilotLoop) pollServers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()

	var polls sync.WaitGroup
	for id := range a.c.otherServers() {
		if client := a.c.network.mesh.client(id); client != nil {
			polls.Go(func() { a.pollServer(ctx, id, client) })
		}
	}
	polls.Wait()
}

// pollServer asks one server for its status and records the response.
func (a *autopilotLoop) pollServer(ctx context.Context, id string, client *http.Client) {
	sent := time.Now()
	var report serverReport
	if err := link.Call(ctx, client, pathStatus, struct{}{}, &report); err != nil {
		return // a server that keeps failing shows up as silent
	}

	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()

	h := a.health[id]
	if h == nil {
		h = &serverHealth{}
		a.health[id] = h
	}
	h.update(report, a.c.raft.LastIndex(), a.c.raft.CurrentTerm(), now)

	// Assume that the response took half of the round trip.
	latency := now.Sub(sent) / 2
	h.clockOffset = report.Now.Sub(a.c.cfg.Now()) + latency
}

// raftID returns a node's current Raft ID, as far as this server knows. A node gets a new one when it loses its log.
func (a *autopilotLoop) raftID(node string, configured map[string]raft.Server) raft.ServerID {
	if node == a.c.cfg.NodeID {
		return a.c.raftID
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if h := a.health[node]; h != nil {
		return h.report.RaftID
	}
	return cmp.Or(configured[node].ID, raft.ServerID(node))
}

// servers returns every server in the state or the Raft configuration, with its health, sorted by Raft ID.
func (a *autopilotLoop) servers() []autopilot.Server {
	byID := a.findServers()
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()

	var out []autopilot.Server
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		s := byID[id]
		node := NodeOf(id)
		health := a.health[node]
		switch {
		case s.IsLeader:
			s.HealthyFor = now.Sub(a.startedAt) + time.Nanosecond // zero would mean unhealthy
			if s.Address == "" {
				// The leader hasn't registered its address in the state yet.
				s.Address = autopilot.HostPort(s.RaftAddress)
			}
		case s.IsReplaced:
			s.SilentFor = math.MaxInt64 // the old Raft ID will never answer again
		case health != nil:
			health.describe(s, a.c.raft.LastIndex(), now)
		default:
			// The server has never answered this leader.
			if a.waitingSince[node].IsZero() {
				a.waitingSince[node] = now
			}
			s.SilentFor = now.Sub(a.waitingSince[node]) + time.Nanosecond // zero would mean that it's answering
		}
		out = append(out, *s)
	}
	return out
}

// findServers returns every server in the state or the Raft configuration, without its health, keyed by Raft ID.
func (a *autopilotLoop) findServers() map[raft.ServerID]*autopilot.Server {
	configuration := configurationOf(a.c.raft)
	byID := map[raft.ServerID]*autopilot.Server{}
	configured := latestServers(configuration)

	// Start with the servers in the state.
	for n := range a.c.View().Nodes() {
		if n.Role == trust.Server {
			id := a.raftID(n.ID, configured)
			byID[id] = &autopilot.Server{ID: string(id), Address: n.Address, IsLeaving: n.NextRole == trust.Worker}
		}
	}

	// Add what the Raft configuration says about them, and the servers that appear only there.
	for _, peer := range configuration.Servers {
		s := byID[peer.ID]
		if s == nil {
			s = &autopilot.Server{ID: string(peer.ID)}
			currentID := a.raftID(NodeOf(peer.ID), configured)
			if current := byID[currentID]; current != nil {
				s.IsReplaced = true // the node lost its log and has a new Raft ID
				s.Address = string(placeholderAddress(s.ID))
				s.IsLeaving = current.IsLeaving
			}
			byID[peer.ID] = s
		}

		s.RaftAddress = string(peer.Address)
		s.IsVoter = peer.Suffrage == raft.Voter
		s.IsLeader = peer.ID == a.c.raftID
	}
	return byID
}

// step makes at most one change. It transfers leadership if this server's clock is wrong, or else changes the Raft
// configuration. If neither is needed, it finishes demotions and raises the cluster version.
func (a *autopilotLoop) step(ctx context.Context) error {
	servers := a.servers()
	if better, found := autopilot.FindBetterLeader(servers); found {
		a.c.log.Error("clock skew detected on this server; transferring leadership", "next", better.ID)
		id := raft.ServerID(better.ID)
		address := raft.ServerAddress(better.RaftAddress)
		if err := a.c.raft.LeadershipTransferToServer(id, address).Error(); err != nil {
			return fmt.Errorf("transfer leadership after clock skew: %w", err)
		}
		return nil // the next leader takes it from here
	}

	next := autopilot.NextChange(servers, a.c.cfg.Timers.StabilizationTime)
	if next.Kind == autopilot.NoChange {
		// These are independent, so try both even if one fails.
		return errors.Join(a.finishDemotions(ctx), a.c.raiseVersion(ctx, a.supportedVersion(servers)))
	}

	a.c.log.Info("updating Raft configuration", "server", next.ID, "address", next.Address, "change", string(next.Kind))

	// Other servers are about to rely on this server's log, so record that it must never start without that log. A lone
	// server isn't marked: it has to start even after losing its log, so that an operator can restore a snapshot.
	if len(servers) > 1 {
		if err := a.c.markInQuorum(); err != nil {
			return err
		}
	}

	if err := a.change(next).Error(); err != nil {
		return fmt.Errorf("server %s: %s: %w", next.ID, next.Kind, err)
	}
	return nil
}

// change asks Raft to carry out next.
func (a *autopilotLoop) change(next autopilot.Change) raft.Future {
	id := raft.ServerID(next.ID)
	address := raft.ServerAddress(next.Address)
	switch next.Kind {
	case autopilot.Remove:
		return a.c.raft.RemoveServer(id, 0, serverTimeout)
	case autopilot.HandOver:
		return a.c.raft.LeadershipTransferToServer(id, address)
	case autopilot.Demote:
		return a.c.raft.DemoteVoter(id, 0, serverTimeout)
	case autopilot.Promote:
		return a.c.raft.AddVoter(id, address, 0, serverTimeout)
	default:
		// If the server is already in the configuration, even as a voter, this only changes its address.
		return a.c.raft.AddNonvoter(id, address, 0, serverTimeout)
	}
}

// supportedVersion returns the newest state version that all servers support, or 0 if any server isn't responding.
// It goes by the servers' responses to pollServer, which are more recent than the versions in the state.
func (a *autopilotLoop) supportedVersion(servers []autopilot.Server) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()

	supported := uint64(state.Version)
	for _, s := range servers {
		inRaft := s.RaftAddress != ""
		if s.IsLeader || s.IsReplaced || !inRaft {
			continue
		}
		h := a.health[nodeOfServer(&s)]
		if h == nil || s.SilentFor > 0 {
			return 0
		}
		supported = min(supported, h.report.Supports)
	}
	return supported
}

func nodeOfServer(s *autopilot.Server) string { return NodeOf(raft.ServerID(s.ID)) }
