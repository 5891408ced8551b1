package daemon

import (
	"context"
	"time"

	"berth/agent"
	"berth/gpu"
	"berth/model"
)

// maxAgentDelay is how long a server's agent (the component that runs this node's containers) waits for the replicated
// state to catch up before starting anyway. A server that's cut off from the others can't catch up, but still has to
// manage its containers.
const maxAgentDelay = 30 * time.Second

// AgentStopped returns a channel that is closed once Run has stopped the agent. Other components may take longer.
func (d *Daemon) AgentStopped() <-chan struct{} { return d.agentStopped }

// runAgent waits up to maxAgentDelay for the daemon to become ready, and then runs the agent until ctx is done.
func (d *Daemon) runAgent(ctx context.Context) error {
	defer close(d.agentStopped)

	waitCtx, cancel := context.WithTimeout(ctx, maxAgentDelay)
	defer cancel()
	ready := d.waitUntilReady(waitCtx)
	if !ready && ctx.Err() != nil {
		return nil // the daemon was stopped during the wait
	}

	return d.Agent.Run(ctx)
}

// replayGate wraps the agent's connection to the cluster. A restarted server replays its Raft log, and its state is
// stale until it has caught up. The gate keeps the agent from fetching assignments or sending reports during that time.
type replayGate struct {
	agent.ClusterClient
	daemon *Daemon
}

// wait blocks until the daemon is ready. It returns an error if that takes longer than one heartbeat interval.
func (g replayGate) wait(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, model.HeartbeatInterval)
	defer cancel()
	if !g.daemon.waitUntilReady(ctx) {
		return model.Errorf(model.CodeUnavailable, "this server hasn't caught up with the cluster yet")
	}
	return nil
}

func (g replayGate) Assignments(ctx context.Context, after gpu.Epoch) (model.AssignmentView, error) {
	if err := g.wait(ctx); err != nil {
		return model.AssignmentView{}, err
	}
	return g.ClusterClient.Assignments(ctx, after)
}

func (g replayGate) Report(ctx context.Context, report model.Report) error {
	if err := g.wait(ctx); err != nil {
		return err
	}
	return g.ClusterClient.Report(ctx, report)
}
