package cluster

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// stuckPipeline blocks in AppendEntries until it is closed.
type stuckPipeline struct {
	raft.AppendPipeline
	closed chan struct{}
}

func (s stuckPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	<-s.closed
	return nil, raft.ErrPipelineShutdown
}

func (s stuckPipeline) Close() error {
	close(s.closed)
	return nil
}

func TestStuckPipelineIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timeout, began := Config{RaftMultiplier: 5}.withDefaults().Timers.TransportTimeout, time.Now()
		p := limitedPipeline{stuckPipeline{closed: make(chan struct{})}, limitedTransport{pipelineTimeout: timeout, checkDisk: func() error { return nil }}}
		if _, err := p.AppendEntries(nil, nil); !errors.Is(err, raft.ErrPipelineShutdown) || time.Since(began) != 10*time.Second {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}

// fixedAddress is the address of all servers.
type fixedAddress raft.ServerAddress

func (a fixedAddress) ServerAddr(raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(a), nil
}

// A request to take over leadership ends, also if the other server never answers.
func TestUnansweredTransferEnds(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	address := raft.ServerAddress(silent.Addr().String())
	transport, err := raft.NewTCPTransportWithConfig("127.0.0.1:0",
		nil, &raft.NetworkTransportConfig{ServerAddressProvider: fixedAddress(address), MaxPool: 1, Timeout: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer transport.Close()
	err = limitedTransport{fullTransport: transport, transferTimeout: time.Millisecond}.TimeoutNow("node-2",
		address, &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{})
	if err == nil {
		t.Error("a server that never answered took over leadership")
	}
}

// heartbeatTransport keeps Raft's function for heartbeats.
type heartbeatTransport struct {
	fullTransport
	handle func(raft.RPC)
}

func (h *heartbeatTransport) SetHeartbeatHandler(handle func(raft.RPC)) { h.handle = handle }

// A follower with a hanging disk answers no heartbeats. Then the workers of the follower use another server.
func TestHeartbeatWithHangingDisk(t *testing.T) {
	var disk error
	network := &heartbeatTransport{}
	limitedTransport{fullTransport: network, checkDisk: func() error { return disk }}.SetHeartbeatHandler(func(heartbeat raft.RPC) { heartbeat.Respond(nil, nil) })
	for _, disk = range []error{nil, errors.New("the disk hangs")} {
		answer := make(chan raft.RPCResponse, 1)
		if network.handle(raft.RPC{RespChan: answer}); !errors.Is((<-answer).Error, disk) {
			t.Errorf("with the disk's error %v, the heartbeat got another answer", disk)
		}
	}
}
