package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"

	"berth/agent/checkpoint"
	"berth/agent/containerspec"
	"berth/agent/hostcheck"
	"berth/agent/locks"
	"berth/model"
	"berth/runtime"
)

// attachNetwork attaches the network of the run. moved has the new host ports of
// all ports whose old host port is used by another program.
func (p *preparer) attachNetwork(ctx context.Context, hostPorts map[string]int, resources *containerspec.Resources) (f *failure, moved map[string]int) {
	var err error
	if p.rdma, err = p.agent.cfg.RDMA.DevicesFor(p.assignment.Gang); err != nil {
		return &failure{
			err:       err,
			reason:    model.ReasonHostNotReady,
			message:   "RDMA is unavailable on node " + p.agent.cfg.Facts.Name,
			permanent: true,
		}, nil
	}

	attachment, err := p.tryAttach(ctx, hostPorts)
	if errors.Is(err, runtime.ErrPortTaken) {
		attachment, moved, err = p.attachWithOtherPorts(ctx, hostPorts, err)
	}
	if err != nil {
		return explainNetworkError(p.agent.cfg.Facts.Name, err), nil
	}

	resources.Network = attachment
	resources.RDMA = p.rdma
	p.agent.cfg.Crash(crashAfterAttach)
	return nil, moved
}

func (p *preparer) tryAttach(ctx context.Context, host map[string]int) (runtime.Attachment, error) {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	ports, err := publishedPorts(p.assignment, p.address, host)
	if err != nil {
		return runtime.Attachment{}, err
	}

	return p.agent.cfg.Networks.Attach(ctx, runtime.NetworkSpec{
		ID:             p.run,
		Hostname:       model.Hostname(p.assignment.Name),
		Ports:          ports,
		Gang:           gangSpec(p.assignment.Gang),
		RoCEInterfaces: p.rdma.Interfaces,
	})
}

// reportMovedAddress reports the ports of a running run again if they have moved to another address of the host. It does
// nothing if this agent has already reported the run (progress.phase is set), because that report had the new address.
func (r *runner) reportMovedAddress(in *input) {
	if in.assignment == nil || r.progress.phase != "" || in.phase() != model.PhaseRunning || !in.isRunning() || in.mustStop() {
		return
	}
	if address := r.agent.checkpoint.MovedAddress(in.assignment); address != "" {
		r.queueReport(in.assignment, model.PhaseRunning, reasonRunning,
			model.MessageRunning+"; ports moved to the node's new address "+address)
	}
}

// gangSpec returns the gang of a run in the form of the runtime; nil: the run has no gang.
func gangSpec(gang *model.AssignedGang) *runtime.GangSpec {
	if gang == nil {
		return nil
	}
	spec := &runtime.GangSpec{Rank: gang.Rank}
	for _, m := range gang.Ranks {
		host, _ := netip.ParseAddr(m.Address) // the state has checked the address; the empty address becomes the zero value
		spec.Ranks = append(spec.Ranks, runtime.GangRank{Name: m.Name, Host: host, VNI: m.VNI})
	}
	return spec
}

// attachWithOtherPorts retries after ErrPortTaken, without knowing which port is taken. Each try replaces one host
// port, and the last try replaces all. The map has the changed host ports by port name.
func (p *preparer) attachWithOtherPorts(ctx context.Context, host map[string]int, takenErr error) (runtime.Attachment, map[string]int, error) {
	var tries [][]string
	for _, port := range p.assignment.Spec.Ports {
		if port.IsPublished() {
			tries = append(tries, []string{port.Name})
		}
	}

	if len(tries) > 1 {
		tries = append(tries, slices.Concat(tries...))
	}

	for _, names := range tries {
		other, err := p.hostPorts(checkpoint.PortConflict{Assigned: host, Taken: names})
		if err != nil {
			return runtime.Attachment{}, nil, err
		}

		attachment, err := p.tryAttach(ctx, other)
		if err == nil {
			moved := maps.Clone(other)
			maps.DeleteFunc(moved, func(name string, port int) bool { return host[name] == port })
			return attachment, moved, nil
		}
		if !errors.Is(err, runtime.ErrPortTaken) {
			return runtime.Attachment{}, nil, err
		}
	}
	return runtime.Attachment{}, nil, takenErr
}

// hostPorts returns the host ports of the run's published ports.
func (p *preparer) hostPorts(conflict checkpoint.PortConflict) (map[string]int, error) {
	if len(p.assignment.Spec.Ports) == 0 {
		return nil, nil
	}

	publish := p.agent.cfg.Publish
	return p.agent.checkpoint.AllocatePorts(p.assignment,
		checkpoint.PortRange{
			Address: p.address,
			First:   publish.First,
			Last:    publish.Last,
		}, conflict, func(owner string) bool {
			return p.agent.locks.IsLocked(locks.Instance(owner), locks.Network(owner))
		})
}

func explainNetworkError(node string, err error) *failure {
	f := &failure{err: err, reason: hostcheck.ReasonNetworkFailed, message: "can't set up networking on node " + node}
	switch {
	case errors.Is(err, runtime.ErrInvalid):
		f.permanent = true
	case errors.Is(err, runtime.ErrNoAddress):
		f.reason = reasonNoAddress
		f.message = "node " + node + " is out of container IP addresses"
		f.advice = "Expand its [network] subnet"
	case errors.Is(err, runtime.ErrPortTaken), errors.Is(err, checkpoint.ErrNoPorts):
		f.reason = reasonNoPort
		f.message = "node " + node + " is out of ports"
		f.advice = "Expand its [network] port_range"
	}
	return f
}

// publishedPorts returns the published ports of a run in the form of the runtime.
func publishedPorts(a *model.Assignment, address string, host map[string]int) ([]runtime.PublishedPort, error) {
	var list []runtime.PublishedPort
	for _, port := range a.Spec.Ports {
		if !port.IsPublished() {
			continue
		}
		number, err := strconv.Atoi(port.Number)
		if err != nil {
			return nil, fmt.Errorf("template port %s isn't a number (got %q): %w", port.Name, port.Number, runtime.ErrInvalid)
		}
		list = append(list, runtime.PublishedPort{HostIP: address, HostPort: host[port.Name], Container: number})
	}
	return list, nil
}
