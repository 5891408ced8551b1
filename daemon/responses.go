package daemon

import (
	"context"
	"time"

	"berth/agent"
	"berth/api/inflight"
	"berth/model"
)

// In this file, a service is a user's container that answers HTTP requests, such as a model server. Its responses pass
// through berthd, so stopping berthd right away would cut them off.

// MaxFinishTime is how long an orderly stop waits for the responses that services are sending. It's half of
// TimeoutStopSec in berthd.service, which leaves the other half for stopping the components.
const MaxFinishTime = 30 * time.Second

// FinishResponses is the first step of an orderly stop. It stops passing new requests to services, and waits up to
// MaxFinishTime for the open responses, or until ctx is done.
//
// Call it while Run is still running, and cancel Run's context afterward. The node then goes on sending heartbeats,
// renewing leases and leading the cluster in the meantime.
func (d *Daemon) FinishResponses(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, MaxFinishTime)
	defer cancel()

	if unfinished := d.API.Responses.Finish(ctx); unfinished > 0 {
		d.config.Log.Warn("cutting off responses from services that didn't finish in time",
			"count", unfinished, "limit", MaxFinishTime.String())
	}
}

// trackedAgent wraps this node's agent, through which servers connect to its containers. It tracks the responses that
// services send over those connections, so that FinishResponses can wait for them.
type trackedAgent struct {
	*agent.Agent
	responses *inflight.Responses
}

func (a trackedAgent) Dial(ctx context.Context, run string, port int, use model.PortUse) (model.Stream, error) {
	return a.responses.Dial(ctx, a.Agent, run, port, use)
}
