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
	raftPool    = 3 // idle connections of Raft to each server
	raftTimeout = 2 * time.Second
)

func (c *Cluster) newRaftTransport() raft.Transport {
	t := limitedTransport{
		checkDisk: c.checkDisk,
		pipeline:  c.cfg.Timers.TransportTimeout,
		transfer:  c.cfg.Timers.Election,
	}

	switch {
	case c.cfg.simulated != nil:
		t.fullTransport = c.cfg.simulated.transport
	case c.cfg.Listen == "":
		return newInmemTransport(string(c.raftID))
	default:
		t.fullTransport = idTransport{raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream:  streamLayer{c.network.mesh.link.Raft, c.network.mesh},
			MaxPool: raftPool,
			Timeout: c.cfg.Timers.TransportTimeout,
			Logger:  raftLogger(c.log),
		})}
	}
	return t
}

// newInmemTransport returns the transport of a server without a network. The address of the
// server is its node id.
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

// limitedTransport is Raft's transport with timeouts where raft 1.7.3 could wait forever. While the disk of this server
// hangs, the transport neither sends nor answers heartbeats, so that another server becomes the leader. Otherwise Raft
// would continue with heartbeats, and the cluster would accept no entries until the disk works again.
type limitedTransport struct {
	fullTransport
	checkDisk func() error  // returns an error while the disk hangs
	pipeline  time.Duration // timeout for a pipelined entry
	transfer  time.Duration // timeout for a request to take over leadership
}

// AppendEntries sends entries or a heartbeat to a follower.
func (t limitedTransport) AppendEntries(id raft.ServerID, address raft.ServerAddress, in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse) error {
	if err := t.checkDisk(); err != nil {
		return err
	}
	return t.fullTransport.AppendEntries(id, address, in, out)
}

// AppendEntriesPipeline returns a pipeline that ends when the disk hangs.
func (t limitedTransport) AppendEntriesPipeline(id raft.ServerID, address raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.fullTransport.AppendEntriesPipeline(id, address)
	if err != nil {
		return nil, err
	}
	return limitedPipeline{p, t}, nil
}

// SetHeartbeatHandler sets Raft's function for heartbeats, which doesn't wait for the disk.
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
// the request ends, even if the other server has failed after the transfer and this server leads again.
func (t limitedTransport) TimeoutNow(id raft.ServerID, address raft.ServerAddress, request *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	answered := make(chan error, 1)
	go func() {
		answered <- t.fullTransport.TimeoutNow(id, address, request, &raft.TimeoutNowResponse{}) // Raft doesn't read the response
	}()
	select {
	case err := <-answered:
		return err
	case <-time.After(t.transfer):
		return errors.New("timed out waiting for server")
	}
}

type limitedPipeline struct {
	raft.AppendPipeline
	limits limitedTransport
}

// AppendEntries closes the pipeline after the timeout. Raft then sends single requests, and opens a new pipeline when
// they succeed. In raft 1.7.3, netPipeline.AppendEntries can wait forever: when a follower refuses an entry, for example
// because its disk is full, the leader stops reading answers, and the queue of pending answers stays full. The follower
// would get no entries until another server leads.
func (p limitedPipeline) AppendEntries(in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.limits.checkDisk(); err != nil {
		return nil, err
	}
	defer time.AfterFunc(p.limits.pipeline, func() { _ = p.Close() }).Stop()
	return p.AppendPipeline.AppendEntries(in, out)
}

// checkDisk returns an error when the Raft log has waited for the disk for longer than
// Timers.DiskTimeout.
func (c *Cluster) checkDisk() error {
	if hanging := c.stores.Hanging(); hanging > c.cfg.Timers.DiskTimeout {
		return fmt.Errorf("disk write to %s has been stuck for %s", c.stores.Dir(), words.Duration(hanging))
	}
	return nil
}

// idTransport is Raft's network transport with the receiver's id in each connection. A server that has lost its log
// comes back with a new id at the same address, and must not vote under its old id. But raft 1.7.3 names the receiver
// only by its address, so without idTransport the server would answer requests for its old id.
type idTransport struct{ *raft.NetworkTransport }

// withRaftID returns the address of a server with its id, for link.DialRaft.
func withRaftID(id raft.ServerID, address raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + address
}

func (t idTransport) AppendEntriesPipeline(id raft.ServerID, address raft.ServerAddress) (raft.AppendPipeline, error) {
	return t.NetworkTransport.AppendEntriesPipeline(id, withRaftID(id, address))
}

func (t idTransport) AppendEntries(id raft.ServerID, address raft.ServerAddress, in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse) error {
	return t.NetworkTransport.AppendEntries(id, withRaftID(id, address), in, out)
}

func (t idTransport) RequestVote(id raft.ServerID, address raft.ServerAddress, in *raft.RequestVoteRequest, out *raft.RequestVoteResponse) error {
	return t.NetworkTransport.RequestVote(id, withRaftID(id, address), in, out)
}

func (t idTransport) RequestPreVote(id raft.ServerID, address raft.ServerAddress, in *raft.RequestPreVoteRequest, out *raft.RequestPreVoteResponse) error {
	return t.NetworkTransport.RequestPreVote(id, withRaftID(id, address), in, out)
}

func (t idTransport) InstallSnapshot(
	id raft.ServerID, address raft.ServerAddress, in *raft.InstallSnapshotRequest, out *raft.InstallSnapshotResponse, data io.Reader,
) error {
	return t.NetworkTransport.InstallSnapshot(id, withRaftID(id, address), in, out, data)
}

func (t idTransport) TimeoutNow(id raft.ServerID, address raft.ServerAddress, in *raft.TimeoutNowRequest, out *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, withRaftID(id, address), in, out)
}

// streamLayer carries Raft's connections over the cluster's port. Its address is the name of this server in Raft's
// messages; the real address is in Raft's configuration.
type streamLayer struct {
	*link.ConnQueue
	mesh *mesh
}

// placeholderAddress is the address of a server in Raft's configuration until its port is open:
// its id.
func placeholderAddress(id string) raft.ServerAddress { return raft.ServerAddress(id) }

// Dial connects to an address from withRaftID. The address at which the server has answered last is preferred: Raft's
// configuration can change only after the servers with new addresses have elected a leader.
func (l streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	id, configured, _ := strings.Cut(string(address), "@")
	if configured != string(placeholderAddress(id)) {
		configured = l.mesh.addresses.get(NodeOf(raft.ServerID(id)), autopilot.HostPort(configured))
	}
	return link.DialRaft(ctx, id+"@"+configured, l.mesh.link)
}
