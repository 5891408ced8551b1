package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/autopilot"
	"berth/cluster/link"
	"berth/internal/words"
)

const (
	raftPool    = 3               // how many idle connections Raft keeps to each server
	raftTimeout = 2 * time.Second // the default for Timers.TransportTimeout
)

// newRaftTransport returns the transport that carries Raft's messages. In production it has three layers:
// limitedTransport adds timeouts and a disk check, idTransport names the recipient of each connection, and streamLayer
// makes the connections.
func (c *Cluster) newRaftTransport() raft.Transport {
	t := limitedTransport{
		checkDisk:       c.checkDisk,
		pipelineTimeout: c.cfg.Timers.TransportTimeout,
		transferTimeout: c.cfg.Timers.Election,
	}

	switch {
	case c.cfg.simulated != nil:
		t.fullTransport = c.cfg.simulated.transport
	case c.cfg.Listen == "":
		return newInmemTransport(string(c.raftID))
	default:
		network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream:  streamLayer{c.network.mesh.link.Raft, c.network.mesh},
			MaxPool: raftPool,
			Timeout: c.cfg.Timers.TransportTimeout,
			Logger:  raftLogger(c.log),
		})
		t.fullTransport = idTransport{network}
	}
	return t
}

// newInmemTransport returns the transport for a server without a network. Its ID serves as its address.
func newInmemTransport(nodeID string) raft.Transport {
	_, t := raft.NewInmemTransport(raft.ServerAddress(nodeID))
	return t
}

// fullTransport is a raft.Transport with the optional interfaces that Raft finds by type assertion.
type fullTransport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// limitedTransport wraps Raft's transport to add timeouts where raft 1.7.3 could wait forever.
//
// It also stops sending and answering heartbeats while this server's disk is hung, so that another server takes over.
// Otherwise Raft would keep up the heartbeats, and the cluster would accept no entries until the disk recovered.
type limitedTransport struct {
	fullTransport
	checkDisk       func() error  // returns an error while the disk hangs
	pipelineTimeout time.Duration // timeout for a pipelined entry
	transferTimeout time.Duration // timeout for a request to take over leadership
}

// AppendEntries sends entries or a heartbeat to a follower.
func (t limitedTransport) AppendEntries(
	id raft.ServerID, address raft.ServerAddress, in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse,
) error {
	if err := t.checkDisk(); err != nil {
		return err
	}
	return t.fullTransport.AppendEntries(id, address, in, out)
}

// AppendEntriesPipeline returns a pipeline that fails while the disk is hung.
func (t limitedTransport) AppendEntriesPipeline(
	id raft.ServerID, address raft.ServerAddress,
) (raft.AppendPipeline, error) {
	p, err := t.fullTransport.AppendEntriesPipeline(id, address)
	if err != nil {
		return nil, err
	}
	return limitedPipeline{p, t}, nil
}

// SetHeartbeatHandler installs Raft's heartbeat handler. That handler never touches the disk, so it's wrapped to fail
// while the disk is hung.
func (t limitedTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.fullTransport.SetHeartbeatHandler(func(heartbeat raft.RPC) {
		if err := t.checkDisk(); err != nil {
			heartbeat.Respond(&raft.AppendEntriesResponse{}, err)
			return
		}
		handle(heartbeat)
	})
}

// TimeoutNow asks a server to take over leadership. The request needs a timeout, because Raft accepts no entries until
// it returns. That holds even if the other server failed right after taking over and this server is the leader again.
func (t limitedTransport) TimeoutNow(
	id raft.ServerID, address raft.ServerAddress, request *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse,
) error {
	answered := make(chan error, 1)
	go func() {
		// Raft doesn't read the response, so it can be discarded.
		answered <- t.fullTransport.TimeoutNow(id, address, request, &raft.TimeoutNowResponse{})
	}()

	select {
	case err := <-answered:
		return err
	case <-time.After(t.transferTimeout):
		return errors.New("timed out waiting for server")
	}
}

// limitedPipeline applies a limitedTransport's disk check and timeout to a pipeline.
type limitedPipeline struct {
	raft.AppendPipeline
	limits limitedTransport
}

// AppendEntries sends entries, and closes the pipeline if that times out. Raft then falls back to single requests, and
// opens a new pipeline once they succeed.
//
// In raft 1.7.3, netPipeline.AppendEntries can block forever. When a follower rejects an entry, for example because
// its disk is full, the leader stops reading responses, and the queue of pending ones stays full. The follower would
// get no more entries until the leader changed.
func (p limitedPipeline) AppendEntries(
	in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	if err := p.limits.checkDisk(); err != nil {
		return nil, err
	}

	timer := time.AfterFunc(p.limits.pipelineTimeout, func() {
		_ = p.Close() // only needed to unblock the call below
	})
	defer timer.Stop()
	return p.AppendPipeline.AppendEntries(in, out)
}

// checkDisk returns an error if the Raft log has been waiting for the disk for longer than Timers.DiskTimeout.
func (c *Cluster) checkDisk() error {
	if hanging := c.stores.Hanging(); hanging > c.cfg.Timers.DiskTimeout {
		return fmt.Errorf("disk write to %s has been stuck for %s", c.stores.Dir(), words.Duration(hanging))
	}
	return nil
}

// idTransport wraps Raft's network transport so that every connection names its intended recipient.
//
// A server that has lost its log comes back at the same address with a new ID, and must not vote under the old one.
// But raft 1.7.3 routes by address alone, so without this the server would answer requests meant for its old ID.
type idTransport struct{ *raft.NetworkTransport }

// withRaftID combines a server's ID and address as "id@address", the form that link.DialRaft expects.
func withRaftID(id raft.ServerID, address raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + address
}

func (t idTransport) AppendEntriesPipeline(id raft.ServerID, address raft.ServerAddress) (raft.AppendPipeline, error) {
	return t.NetworkTransport.AppendEntriesPipeline(id, withRaftID(id, address))
}

func (t idTransport) AppendEntries(
	id raft.ServerID, address raft.ServerAddress, in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse,
) error {
	return t.NetworkTransport.AppendEntries(id, withRaftID(id, address), in, out)
}

func (t idTransport) RequestVote(
	id raft.ServerID, address raft.ServerAddress, in *raft.RequestVoteRequest, out *raft.RequestVoteResponse,
) error {
	return t.NetworkTransport.RequestVote(id, withRaftID(id, address), in, out)
}

func (t idTransport) RequestPreVote(
	id raft.ServerID, address raft.ServerAddress, in *raft.RequestPreVoteRequest, out *raft.RequestPreVoteResponse,
) error {
	return t.NetworkTransport.RequestPreVote(id, withRaftID(id, address), in, out)
}

func (t idTransport) InstallSnapshot(
	id raft.ServerID, address raft.ServerAddress,
	in *raft.InstallSnapshotRequest, out *raft.InstallSnapshotResponse, data io.Reader,
) error {
	return t.NetworkTransport.InstallSnapshot(id, withRaftID(id, address), in, out, data)
}

func (t idTransport) TimeoutNow(
	id raft.ServerID, address raft.ServerAddress, in *raft.TimeoutNowRequest, out *raft.TimeoutNowResponse,
) error {
	return t.NetworkTransport.TimeoutNow(id, withRaftID(id, address), in, out)
}

// streamLayer carries Raft's connections over the cluster port. Its Addr only names this server in Raft's messages.
// The real address is in the Raft configuration.
type streamLayer struct {
	*link.ConnQueue
	mesh *mesh
}

// placeholderAddress returns the address that a server has in the Raft configuration until its port is open. The
// placeholder is simply the server's Raft ID.
func placeholderAddress(id string) raft.ServerAddress { return raft.ServerAddress(id) }

// Dial connects to an address returned by withRaftID. It prefers the address at which the server last answered,
// because servers that have moved must elect a leader before they can update the Raft configuration.
func (l streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	id, target, _ := strings.Cut(string(address), "@")
	if target != string(placeholderAddress(id)) {
		node := NodeOf(raft.ServerID(id))
		target = l.mesh.addresses.get(node, autopilot.HostPort(target))
	}
	return link.DialRaft(ctx, id+"@"+target, l.mesh.link)
}
