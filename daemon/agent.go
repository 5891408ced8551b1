package daemon

import (
	"context"
	"time"

	"berth/agent"
	"berth/gpu"
	"berth/model"
)

// maxAgentDelay is how long the agent on a server waits for the state to catch up before it starts anyway. A server
// that's cut off can't catch up, but still has to look after its runs.
const maxAgentDelay = 30 * time.Second

// AgentStopped returns a channel that is closed once Run has stopped the agent. Other components may take longer.
func (d *Daemon) AgentStopped() <-chan struct{} { return d.agentStopped }

func (d *Daemon) runAgent(ctx context.Context) error {
	defer close(d.agentStopped)

	waitCtx, cancel := context.WithTimeout(ctx, maxAgentDelay)
	defer cancel()
	ready := d.waitUntilReady(waitCtx)
	if !ready && ctx.Err() != nil {
		return nil
	}

	return d.Agent.Run(ctx)
}

// replayGate keeps the agent from acting on its server's state until that state has caught up with the cluster.
type replayGate struct {
	agent.ClusterClient
	daemon *Daemon
}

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
