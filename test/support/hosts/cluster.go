package hosts

import (
	"context"
	"fmt"
	"slices"
	"time"

	"berth/api/client"
	"berth/model"
)

// FormCluster starts all hosts as one cluster. The given number of hosts, counting from the first, become voting
// servers, and the rest become workers.
func (r *Rack) FormCluster(ctx context.Context, servers int) error {
	first := r.Hosts[0]
	if err := first.Start(); err != nil {
		return err
	}
	if err := first.WaitReady(ctx); err != nil {
		return err
	}

	quiet := func(*Host, string) {} // nobody needs to see the operator's commands
	if err := r.Join(ctx, first, model.NodeServer, r.Hosts[1:servers], quiet); err != nil {
		return err
	}
	if err := r.Join(ctx, first, model.NodeWorker, r.Hosts[servers:], quiet); err != nil {
		return err
	}

	return r.WaitVoters(ctx, servers)
}

// Join adds hosts to the cluster that member belongs to, as an operator would. It creates one join token, and then
// joins and starts each host. Workers also need an administrator to accept the hardware that they report, so Join does
// that too. Before each step, it calls announce with the command that the operator would type, and the host to type it
// on.
func (r *Rack) Join(
	ctx context.Context, member *Host, role string, hosts []*Host, announce func(h *Host, command string),
) error {
	if len(hosts) == 0 {
		return nil
	}

	announce(member, fmt.Sprintf("berth admin cluster token create --role %s --uses %d", role, len(hosts)))
	invitation, err := member.Client().CreateJoinToken(ctx, model.CreateJoinTokenRequest{Role: role, Uses: len(hosts)})
	if err != nil {
		return err
	}

	for _, h := range hosts {
		announce(h, "berthd join "+invitation.Address+" <token.txt")
		if _, err := h.Join(ctx, invitation.Address, invitation.Token); err != nil {
			return err
		}
		if err := h.Start(); err != nil {
			return err
		}
	}

	if role != model.NodeWorker {
		return nil
	}

	for _, h := range hosts {
		announce(member, "berth admin node accept "+h.Name)
		accept := func(ctx context.Context) error { return member.acceptHardware(ctx, h) }
		if err := Eventually(ctx, accept); err != nil {
			return fmt.Errorf("accept the hardware of %s: %w", h.Name, err)
		}
	}
	return nil
}

// acceptHardware runs "berth admin node accept" on h for a worker. It fails until the worker has reported all its
// hardware.
func (h *Host) acceptHardware(ctx context.Context, worker *Host) error {
	node, err := h.Client().Nodes.Get(ctx, worker.Name)
	if err != nil {
		return err
	}

	// A ready worker has reported everything. So has one without a GPU driver or without containerd, although it never
	// becomes ready. The reason "runtime_unavailable" alone isn't enough to tell, because a worker also gives it while
	// its containerd is starting, before it has reported its GPUs.
	noDriver := node.Reason == "gpu_unavailable"
	noContainerd := worker.serverOnly && node.Reason == "runtime_unavailable"
	reportedAll := node.Ready || noDriver || noContainerd
	if !reportedAll {
		return fmt.Errorf("the node isn't ready: %s", node.Reason)
	}

	_, err = h.Berth(ctx, "admin", "node", "accept", worker.Name)
	return err
}

// WaitReady waits until the host's berthd answers a request for information about its cluster.
func (h *Host) WaitReady(ctx context.Context) error {
	err := Eventually(ctx, func(ctx context.Context) error {
		_, err := h.Client().Cluster(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("%s answers: %w", h.Name, err)
	}
	return nil
}

// checkVoters returns an error unless exactly the given number of servers are healthy voters.
func checkVoters(ctx context.Context, c *client.Client, want int) error {
	servers, err := c.Servers(ctx)
	if err != nil {
		return err
	}

	voters := 0
	for _, s := range servers {
		if s.Voter && s.Healthy {
			voters++
		}
	}

	if voters != want {
		return fmt.Errorf("%d of %d servers vote", voters, want)
	}
	return nil
}

// WaitVoters waits until the cluster has the given number of healthy voting servers. It assumes that the servers are
// the rack's first hosts, and is satisfied as soon as one of them reports that number.
func (r *Rack) WaitVoters(ctx context.Context, servers int) error {
	return Eventually(ctx, func(ctx context.Context) error {
		var last error
		for _, h := range r.Hosts[:servers] {
			last = checkVoters(ctx, h.Client(), servers)
			if last == nil {
				return nil
			}
		}
		return last
	})
}

// WaitNodes waits until the expected number of nodes are ready.
func (r *Rack) WaitNodes(ctx context.Context, nodes int) error {
	return Eventually(ctx, func(ctx context.Context) error {
		s, err := r.Hosts[0].Client().Status(ctx)
		if err != nil {
			return err
		}
		if s.Nodes.Ready != nodes {
			return fmt.Errorf("%d of %d nodes are ready", s.Nodes.Ready, nodes)
		}
		return nil
	})
}

// RunOf returns an instance's latest run (its latest execution as a container), and the host that the run is on. The
// host is nil if the run hasn't been scheduled yet. RunOf queries the rack's first host.
func (r *Rack) RunOf(ctx context.Context, instance string) (*model.Run, *Host, error) {
	c := r.Hosts[0].Client()
	inst, err := c.Instances.Get(ctx, instance)
	if err != nil {
		return nil, nil, err
	}

	run, err := c.Runs.Get(ctx, inst.Run)
	if err != nil || run.Node == "" {
		return run, nil, err
	}

	node, err := c.Nodes.Get(ctx, run.Node)
	if err != nil {
		return nil, nil, err
	}
	i := slices.IndexFunc(r.Hosts, func(h *Host) bool { return h.Name == node.Name })
	return run, r.Hosts[i], nil
}

const (
	eventuallyTimeout = 6 * time.Minute
	retryInterval     = 100 * time.Millisecond
	attemptTimeout    = 20 * time.Second
)

// Eventually calls check until it returns nil. After eventuallyTimeout, it gives up and returns the last error.
func Eventually(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, eventuallyTimeout)
	defer cancel()

	for {
		attemptCtx, cancelAttempt := context.WithTimeout(ctx, attemptTimeout)
		err := check(attemptCtx)
		cancelAttempt()
		if err == nil {
			return nil
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("not within %s: %w", eventuallyTimeout, err)
		case <-time.After(retryInterval):
		}
	}
}
