package cluster

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"berth/cluster/digest"
	"berth/cluster/link"
	"berth/cluster/raftstore"
	"berth/model"
)

// All servers apply the same log, so their states must be identical, apart from the wording of messages. To catch bugs
// and corruption, each server computes a digest (a checksum of the state without that prose) at the same log entries,
// and the leader regularly compares them. A server whose digest differs from the majority's has diverged, and is
// stopped until an operator runs berthd rejoin.

// compareStates compares the servers' latest digests, and stops any server that disagrees with the majority. It skips
// servers that run a different berthd version, because they may encode the same state differently.
func (a *autopilotLoop) compareStates(ctx context.Context) {
	self := a.c.cfg.NodeID
	digests := map[string][]digest.Digest{self: a.c.fsm.digests.Latest()}
	a.mu.Lock()
	for id, h := range a.health {
		alreadyStopped := h.divergedAt != 0
		if h.report.Version == a.c.cfg.Version && !alreadyStopped {
			digests[id] = h.report.Digests
		}
	}
	a.mu.Unlock()

	serverCount := len(a.c.otherServers()) + 1
	diff := digest.FindDifference(digests, serverCount)
	if diff.Index == 0 {
		return // no difference
	}

	// Without a majority there's no telling who is wrong, so only log the mismatch, once.
	if diff.Majority == "" {
		if a.loggedIndex != diff.Index {
			a.loggedIndex = diff.Index
			a.c.log.Error("server states have diverged with no majority", "index", diff.Index, "servers", diff.Servers)
		}
		return
	}

	// Stop the servers in the minority, which may include the leader itself.
	majority := digest.Digest{Index: diff.Index, Sum: diff.Majority}
	for _, id := range diff.Servers {
		if id == self {
			a.c.stopDiverged(majority)
			continue
		}
		client := a.c.network.mesh.client(id)
		if client == nil {
			continue
		}

		err := stopDivergedServer(ctx, client, majority)
		if err != nil {
			a.c.log.Error("server with diverged state didn't confirm shutdown; will retry when it next reports in",
				"server", id, "index", diff.Index, "error", err)
		}

		// CodeConflict means that the server refuses to stop. Any other error counts as a stop, because the server
		// may exit before its response is sent.
		if model.CodeOf(err) != model.CodeConflict {
			a.markDiverged(id, diff.Index)
		}
	}
}

// stopDivergedServer asks a server that has diverged from the majority to stop. It gives up after serverTimeout, in
// case that server's disk is hung.
func stopDivergedServer(ctx context.Context, client *http.Client, majority digest.Digest) error {
	ctx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()
	return link.Call(ctx, client, pathDiverged, majority, &struct{}{})
}

// markDiverged records that a server was stopped because its state had diverged at index. Cluster.Servers shows that
// reason until the server answers the leader again.
func (a *autopilotLoop) markDiverged(id string, index uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if h := a.health[id]; h != nil {
		h.divergedAt = index
	}
}

// handleDiverged stops this server when the leader has found that it disagrees with the majority. It refuses unless
// this server really has a different digest at that index.
func (c *Cluster) handleDiverged(_ context.Context, majority digest.Digest) (struct{}, error) {
	diverged := slices.ContainsFunc(c.fsm.digests.Latest(), func(d digest.Digest) bool {
		return d.Index == majority.Index && d.Sum != majority.Sum
	})
	if !diverged {
		return struct{}{}, model.Errorf(model.CodeConflict,
			"this server's state hasn't diverged at index %d", majority.Index)
	}

	c.stopDiverged(majority)
	return struct{}{}, nil
}

// stopDiverged stops this server and keeps it from restarting, because its snapshots may contain the wrong state too.
// The server can only come back with a fresh log, through Rejoin.
func (c *Cluster) stopDiverged(majority digest.Digest) {
	reason := fmt.Sprintf("server state diverged from the majority at index %d (majority digest %.16s)",
		majority.Index, majority.Sum)
	err := raftstore.Untrusted(fmt.Errorf("shutting down: %s", reason))
	c.stopPermanently(c.joinState.withAdvice(err), func(js *JoinState) { js.Diverged = reason })
}
