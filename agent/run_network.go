package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"berth/agent/checkpoint"
	"berth/agent/containerspec"
	"berth/agent/hostcheck"
	"berth/agent/locks"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// Each run gets its own network namespace. A published port is a container port that's exposed on a host port at the
// node's address. Maps of host ports are keyed by the port's name.

// attachNetwork attaches the run's network. If another process has taken some of the run's host ports, it picks new
// ones and returns them in moved, keyed by port name.
func (p *preparer) attachNetwork(
	ctx context.Context, hostPorts map[string]int, resources *containerspec.Resources,
) (f *failure, moved map[string]int) {
	// A run that's part of a gang, a group of runs that work together, may also get RDMA devices.
	var err error
	p.rdma, err = p.agent.cfg.RDMA.DevicesFor(p.assignment.Gang)
	if err != nil {
		return &failure{
			err:       err,
			reason:    model.ReasonNodeNotReady,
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

func (p *preparer) tryAttach(ctx context.Context, hostPorts map[string]int) (runtime.Attachment, error) {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	ports, err := publishedPorts(p.assignment, p.address, hostPorts)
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

// closedPorts is what a runner knows about the closed ports in its container's network.
type closedPorts struct {
	known    bool          // false until this agent has set the ports, and after a failure
	names    []string      // the ports that were closed last
	failures int           // consecutive failures
	retryAt  time.Duration // when to try again, or 0 if the last attempt succeeded
}

// updateClosedPorts makes the container's network follow the assignment's ClosedPorts. It isn't one of step's actions,
// because a port has to close in any state of the container, even during a grace period or a backoff.
func (r *runner) updateClosedPorts(ctx context.Context, in *input) {
	if in.assignment == nil || in.container == nil {
		r.closedPorts = closedPorts{}
		return
	}

	names := in.assignment.ClosedPorts
	upToDate := r.closedPorts.known && slices.Equal(r.closedPorts.names, names)
	if upToDate || in.now < r.closedPorts.retryAt {
		return
	}

	published := r.agent.checkpoint.AccessInfo(in.assignment)
	if len(published) == 0 {
		r.closedPorts = closedPorts{}
		return
	}

	var hostPorts []int
	for _, port := range published {
		if slices.Contains(names, port.Name) {
			hostPorts = append(hostPorts, port.Port)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()

	if err := r.agent.cfg.Networks.SetClosedPorts(ctx, r.run, hostPorts); err != nil {
		failures := r.closedPorts.failures + 1
		r.closedPorts = closedPorts{failures: failures, retryAt: r.agent.cfg.Boottime() + retry.Backoff(failures)}
		r.logFailure("update published ports", err)
		return
	}
	r.closedPorts = closedPorts{known: true, names: names}
}

// reportMovedAddress tells the cluster if a running run's published ports have moved because the node's address
// changed, which can happen while berthd restarts. It does that by reporting the run as running again, since every such
// report includes the ports' current address.
func (r *runner) reportMovedAddress(in *input) {
	keepsRunning := in.assignment != nil && in.phase() == model.PhaseRunning && in.isRunning() && !in.mustStop()
	if !keepsRunning {
		return
	}
	alreadyReported := r.progress.phase != ""
	if alreadyReported {
		return // this agent has reported the run's status since it started, so the cluster has the new address
	}

	if address := r.agent.checkpoint.MovedAddress(in.assignment); address != "" {
		r.queueReport(in.assignment, model.PhaseRunning, reasonRunning,
			model.MessageRunning+"; ports moved to the node's new address "+address)
	}
}

// gangSpec converts a run's gang to the runtime's format. It returns nil if gang is nil.
func gangSpec(gang *model.AssignedGang) *runtime.GangSpec {
	if gang == nil {
		return nil
	}

	spec := &runtime.GangSpec{Rank: gang.Rank}
	for _, rank := range gang.Ranks {
		// The cluster has validated the address, so parsing only fails if it's empty. That yields the zero value.
		host, _ := netip.ParseAddr(rank.Address)
		spec.Ranks = append(spec.Ranks, runtime.GangRank{Name: rank.Name, Host: host, VNI: rank.VNI})
	}
	return spec
}

// attachWithOtherPorts retries an attach that failed with ErrPortTaken. The error doesn't say which port is taken, so
// it tries replacing each host port on its own, and finally all of them. It returns the ones that changed, keyed by
// port name.
func (p *preparer) attachWithOtherPorts(
	ctx context.Context, hostPorts map[string]int, takenErr error,
) (runtime.Attachment, map[string]int, error) {
	var tries [][]string // each entry names the ports to replace in one attempt
	for _, port := range p.assignment.Spec.Ports {
		if port.IsPublished() {
			tries = append(tries, []string{port.Name})
		}
	}
	if len(tries) > 1 {
		tries = append(tries, slices.Concat(tries...))
	}

	for _, names := range tries {
		newPorts, err := p.hostPorts(checkpoint.PortConflict{Assigned: hostPorts, Taken: names})
		if err != nil {
			return runtime.Attachment{}, nil, err
		}

		attachment, err := p.tryAttach(ctx, newPorts)
		if err == nil {
			moved := maps.Clone(newPorts)
			maps.DeleteFunc(moved, func(name string, port int) bool { return hostPorts[name] == port })
			return attachment, moved, nil
		}
		if !errors.Is(err, runtime.ErrPortTaken) {
			return runtime.Attachment{}, nil, err
		}
	}
	return runtime.Attachment{}, nil, takenErr
}

// hostPorts allocates a host port for each of the run's published ports, and returns them keyed by port name. On the
// first attempt, conflict is the zero value. On a retry, it names the ports that must be replaced.
func (p *preparer) hostPorts(conflict checkpoint.PortConflict) (map[string]int, error) {
	if len(p.assignment.Spec.Ports) == 0 {
		return nil, nil
	}

	publish := p.agent.cfg.Publish
	portRange := checkpoint.PortRange{Address: p.address, First: publish.First, Last: publish.Last}
	// A host port is allocated to either an instance or a run. It's in use while that owner's lock is held.
	inUse := func(owner string) bool {
		return p.agent.locks.IsLocked(locks.Instance(owner), locks.Network(owner))
	}
	return p.agent.checkpoint.AllocatePorts(p.assignment, portRange, conflict, inUse)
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

// publishedPorts converts a run's published ports to the runtime's format.
func publishedPorts(a *model.Assignment, address string, hostPorts map[string]int) ([]runtime.PublishedPort, error) {
	var list []runtime.PublishedPort
	for _, port := range a.Spec.Ports {
		if !port.IsPublished() {
			continue
		}
		number, err := strconv.Atoi(port.Number)
		if err != nil {
			return nil, fmt.Errorf("template port %s isn't a number (got %q): %w",
				port.Name, port.Number, runtime.ErrInvalid)
		}
		list = append(list, runtime.PublishedPort{
			HostIP:    address,
			HostPort:  hostPorts[port.Name],
			Container: number,
			Closed:    slices.Contains(a.ClosedPorts, port.Name),
		})
	}
	return list, nil
}
