package agent

import (
	"context"
	"fmt"
	"time"

	"berth/agent/hostcheck"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
)

// A gang is a group of runs, called ranks, that start together, such as a training job that spans several nodes. It
// starts in three steps:
//  1. Each rank creates its container, and reports that it's waiting.
//  2. When all ranks are waiting, the cluster tells them to ping each other.
//  3. When all ranks have received replies, the cluster clears Assignment.GangWait, and the processes start.

// pingTimeout is how long a rank keeps pinging ranks that don't reply. It's longer than the leader takes to notice a
// dead node, so that the cluster can tell a dead node from a blocked port.
const pingTimeout = 15 * time.Second

// stepAwaitGang returns the next action for a rank that has its container but must wait for the others. Waiting is
// harmless. The rank's deadline isn't set yet, so the wait doesn't count toward its max duration. And the rank doesn't
// count against the node's limit on concurrent starts, so it delays no other run.
func stepAwaitGang(in input) action {
	p := &in.progress
	reason, _ := in.gangReason()
	switch {
	case in.needsDeviceCheck():
		return action{do: doCheckDevices}
	case in.assignment.GangWait == model.GangAwaitsPings && !p.gangReached:
		return action{do: doPingGang}
	case p.reason != reason: // the cluster hasn't been told about this wait yet
		return action{do: doAwaitGang}
	case len(in.assignment.Devices) > 0:
		// Wake up when the last GPU check expires, to repeat it.
		return action{do: doNothing, until: p.devicesCheckedAt + deviceCheckValidity + time.Millisecond}
	}
	return action{do: doNothing}
}

// gangReason returns the status that a waiting rank reports. The reason tells the cluster how far the rank has gotten.
func (in *input) gangReason() (reason, message string) {
	if in.progress.gangReached {
		return model.ReasonGangConnected, "connected; waiting for the other ranks to connect"
	}
	return model.ReasonWaitingForGang, "ready; waiting for the other ranks"
}

// reportGangWait reports that the rank is waiting for the others.
func (r *runner) reportGangWait(in input) {
	reason, message := in.gangReason()
	r.reportDelay(in, reason, message)
}

// pingGang starts a task that pings the other ranks. If a rank doesn't answer full-size packets, the gang goes back
// to the queue, because the job would hang at its first large transfer.
func (r *runner) pingGang(ctx context.Context, gang *model.AssignedGang) {
	hostMTUs := map[int]int{}
	for rank, peer := range gang.Ranks {
		hostMTUs[rank] = peer.MTU
	}

	// The outer function runs in the background. The one that it returns runs afterward, on the runner's goroutine.
	r.startTask(ctx, &r.prepareTask, pingTimeout+actionTimeout, func(ctx context.Context) func(input) {
		unreachable, err := r.agent.cfg.Networks.PingGang(ctx, r.run, hostMTUs, pingTimeout)
		return func(in input) { r.finishPing(in, unreachable, err) }
	})
}

// finishPing handles the result of pingGang.
func (r *runner) finishPing(in input, unreachable []runtime.UnreachableRank, err error) {
	switch {
	case in.assignment.GangWait == "":
		// The gang is no longer waiting, so the result doesn't matter. This happens if the node had already reported a
		// successful ping before berthd restarted.
	case err != nil:
		r.failOrRetry(in, "ping gang", &failure{
			err:     err,
			reason:  hostcheck.ReasonNetworkFailed,
			message: "node " + r.agent.cfg.Facts.Name + " can't ping the other ranks",
		})
	case len(unreachable) > 0:
		// Setting the final report stops this rank.
		ranks, droppedMTU := firstCause(unreachable)
		end := newEndReport(in.assignment, model.PhaseStopped, model.ReasonGangUnreachable,
			explainUnreachable(in.assignment.Gang, ranks, droppedMTU, r.agent.cfg.GangPort))
		end.UnreachableRanks = ranks
		end.DroppedMTU = droppedMTU
		r.progress.end = end
	default:
		r.resetFailures()
		r.progress.gangReached = true
	}
}

// firstCause returns the ranks that are unreachable for the same reason as the first one, because a report can give
// only one cause. The gang's next attempt finds any other causes. If small packets got through but large ones didn't,
// droppedMTU is the size of the large ones. If there was no reply at all, it's 0.
func firstCause(unreachable []runtime.UnreachableRank) (ranks []int, droppedMTU int) {
	droppedMTU = unreachable[0].DroppedMTU
	for _, peer := range unreachable {
		if peer.DroppedMTU == droppedMTU {
			ranks = append(ranks, peer.Rank)
		}
	}
	return ranks, droppedMTU
}

// explainUnreachable returns a message that names the first unreachable rank and says what to do about it.
func explainUnreachable(gang *model.AssignedGang, ranks []int, droppedMTU, port int) string {
	own := gang.Ranks[gang.Rank]
	peer := gang.Ranks[ranks[0]]
	who := peer.Name
	if len(ranks) > 1 {
		who += " and " + words.Count(len(ranks)-1, "other rank")
	}

	if peer.Node == own.Node {
		return fmt.Sprintf("%s can't reach %s on the same node (%s). Ask a cluster admin to check the berthd log there",
			own.Name, who, own.Node)
	}

	if droppedMTU > 0 {
		return fmt.Sprintf("%s can't reach %s: full-size packets (MTU %d) are dropped between node %s (%s) and node %s (%s), "+
			"although small ones arrive. Ask a cluster admin to raise the MTU of the network between them or lower it on both nodes",
			own.Name, who, droppedMTU, own.Node, own.Address, peer.Node, peer.Address)
	}

	return fmt.Sprintf("%s can't reach %s: no response from node %s (%s) on UDP port %d when pinged from node %s (%s). "+
		"Ask a cluster admin to open the port in both directions or fix [network] gang_address",
		own.Name, who, peer.Node, peer.Address, port, own.Node, own.Address)
}
