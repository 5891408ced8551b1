// Package networkcheck coordinates a network check of the gang path between two nodes, and explains the result. Package
// agent/pathprobe implements the node side.
package networkcheck

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"berth/model"
)

const (
	testTimeout  = 150 * time.Second // shorter than the time after which a node ends a test by itself
	closeTimeout = time.Minute
	// minPacketBytes is what every IPv4 host must accept. A node can't make the test easier by reporting less.
	minPacketBytes = 576
)

// end is one of the two nodes of a test, with its answers.
type end struct {
	node    *model.Node
	agent   model.NodeService
	request model.PathTestRequest

	opened, probed, sent, closed model.PathTestAnswer
	sendFailure                  string
}

// Run tests the path between two nodes in both directions, as a gang (a job on several hosts) would use it. Each node
// takes four steps: open (listen), probe (echoes of small and full-size packets), send (throughput) and close. A
// blocked path is a result, not an error.
func Run(ctx context.Context, nodes [2]*model.Node, agentOf func(node string) (model.NodeService, error)) (*model.NetworkCheck, error) {
	hosts, err := gangAddresses(nodes)
	if err != nil {
		return nil, err
	}
	var ends [2]*end
	test := rand.Text()
	for rank, n := range nodes {
		agent, err := agentOf(n.ID)
		if err != nil {
			return nil, err
		}
		ends[rank] = &end{node: n, agent: agent, request: model.PathTestRequest{Test: test, Rank: rank, Hosts: hosts}}
	}
	err = measure(ctx, ends)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	// The nodes close the test also after a failure.
	closeErr := onBoth(ends, func(e *end) error { return e.step(ctx, model.PathStepClose, &e.closed) })
	if err := cmp.Or(err, closeErr); err != nil {
		return nil, err
	}
	return &model.NetworkCheck{Directions: []model.PathDirection{describe(ends[0], ends[1]), describe(ends[1], ends[0])}}, nil
}

// gangAddresses returns an error if the path between the nodes can't be tested.
func gangAddresses(nodes [2]*model.Node) (hosts [2]netip.Addr, err error) {
	if nodes[0].ID == nodes[1].ID {
		return hosts, model.InvalidField("with", "must be a different node than %s", nodes[0].Name)
	}
	for rank, n := range nodes {
		if !n.Reachable {
			return hosts, model.Errorf(model.CodeUnavailable, "node %s is unreachable", n.Name).
				Advise("Check that it's powered on and berthd is running")
		}
		var ok bool
		if hosts[rank], ok = model.ParseGangAddress(n.Facts.GangAddress); !ok {
			return hosts, model.Errorf(model.CodeConflict,
				"node %s has no gang address that other nodes can reach (got %q)", n.Name, n.Facts.GangAddress).
				Advise("Set network.gang_address in that node's berthd.toml")
		}
	}
	if hosts[0] == hosts[1] {
		return hosts, model.Errorf(model.CodeConflict,
			"nodes %s and %s have the same gang address (%s)", nodes[0].Name, nodes[1].Name, hosts[0]).
			Advise("Set network.gang_address in each node's berthd.toml")
	}
	return hosts, nil
}

// measure runs all steps before close. No node sends a probe until both nodes listen, so a slow node doesn't look like a
// blocked path.
func measure(ctx context.Context, ends [2]*end) error {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	if err := onBoth(ends, func(e *end) error { return e.step(ctx, model.PathStepOpen, &e.opened) }); err != nil {
		return err
	}
	a, b := ends[0], ends[1]
	if a.opened.GangPort != b.opened.GangPort {
		return model.Errorf(model.CodeConflict,
			"gang port mismatch: node %s uses UDP port %d, but node %s uses %d",
			a.node.Name, a.opened.GangPort, b.node.Name, b.opened.GangPort).
			Advise("Set the same network.gang_port in berthd.toml on all nodes")
	}
	// TCP uses the smaller MTU of both ends.
	a.request.PacketBytes = max(min(a.opened.PacketBytes, b.opened.PacketBytes), minPacketBytes)
	b.request.PacketBytes = a.request.PacketBytes
	if err := onBoth(ends, func(e *end) error { return e.step(ctx, model.PathStepProbe, &e.probed) }); err != nil {
		return err
	}
	for _, e := range ends { // one direction at a time
		if !e.probed.HasFullEcho {
			continue
		}
		if err := e.step(ctx, model.PathStepSend, &e.sent); err != nil {
			if ctx.Err() != nil { // the server shuts down, for example, which says nothing about the path
				return err
			}
			e.sendFailure = model.ErrorOf(err).Message
		}
	}
	return nil
}

// onBoth calls do for both ends at the same time.
func onBoth(ends [2]*end, do func(*end) error) error {
	var errs [2]error
	var calls sync.WaitGroup
	for rank, e := range ends {
		calls.Go(func() { errs[rank] = do(e) })
	}
	calls.Wait()
	return cmp.Or(errs[:]...)
}

func (e *end) step(ctx context.Context, step model.PathStep, answer *model.PathTestAnswer) (err error) {
	e.request.Step = step
	if *answer, err = e.agent.TestPath(ctx, e.request); err != nil {
		failure := model.ErrorOf(err)
		return model.Errorf(failure.Code, "node %s: %s", e.node.Name, failure.Message)
	}
	return nil
}

func describe(from, to *end) model.PathDirection {
	d := model.PathDirection{
		From: from.node.Name, To: to.node.Name, FromInterface: from.opened.Interface, ToInterface: to.opened.Interface,
		Port: to.opened.GangPort, PacketBytes: from.request.PacketBytes,
		BitsPerSecond: from.sent.BitsPerSecond, RoundTripMicros: from.probed.RoundTrip.Microseconds(),
	}
	switch {
	case !to.closed.HasReceived:
		d.Failure = fmt.Sprintf("no packets received. Allow UDP port %d from %s to %s in all firewalls on and between the nodes",
			d.Port, from.node.Facts.GangAddress, to.node.Facts.GangAddress)
	case from.probed.RoundTrip == 0:
		d.Failure = "packets reach " + d.To + ", but its replies are lost"
	case !from.probed.HasFullEcho:
		d.Failure = fmt.Sprintf("full-size packets are dropped, so training jobs will hang. "+
			"Allow an MTU of %d on all switches and routers between the nodes, or lower the MTU on both interfaces",
			min(d.FromInterface.MTU, d.ToInterface.MTU))
	default:
		d.Failure = from.sendFailure
	}
	return d
}
