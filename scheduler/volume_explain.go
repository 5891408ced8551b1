package scheduler

import (
	"cmp"
	"fmt"
	"slices"

	"berth/state"
	"berth/state/fit"
)

// explainVolume returns why a run waits for the node with its volume; nil: the run only waits for resources, or may
// use other nodes.
func explainVolume(nodes []nodeState, d *demand) *Reason {
	request := d.request
	isOtherChoice := func(n nodeState) bool { return n.info.ID != request.Node && canEverFit(d.candidateOn(&n)) }
	if request.Node == "" || request.volume.mayMove && slices.ContainsFunc(nodes, isOtherChoice) {
		return nil
	}

	name := request.Node
	problem := "is no longer in the cluster"
	if i, found := findNode(nodes, request.Node); found {
		name, problem = nodes[i].info.Name, d.candidateOn(&nodes[i]).describeHome()
	}
	if problem == "" {
		return nil
	}

	summary := fmt.Sprintf("waiting for node %s, which stores its volume but %s", name, problem)
	return &Reason{
		Code:    CodeWaitingForVolume,
		Summary: summary,
		Message: summary + ". " + cmp.Or(request.volume.whyBound, "No other node can take the volume right now"),
	}
}

// describeHome says why a run doesn't start on the node with its volume; empty: the node is only busy.
func (c candidate) describeHome() string {
	for _, f := range filters {
		switch {
		case f.canEverPass(c):
		case f.describe != nil:
			return f.describe(c)
		default:
			has, needs := formatPair(f, f.capacity(c), f.requested(c))
			return "has only " + has + c.restText() + " (needs " + needs + ")"
		}
	}

	if closed := statusText(cmp.Or(c.node.info.Status&fit.NodeUnreachable, c.node.info.Status)); closed != "" {
		return "is " + closed
	}
	if c.demand.request.volume.hasFreeNode {
		return "is busy"
	}
	return ""
}

// describeMoveObstacle says what keeps the volume of a run off nodes that the run could use otherwise; empty: nothing.
func describeMoveObstacle(nodes []nodeState, request *Request) string {
	if !request.volume.retryAt.IsZero() {
		return request.volume.whyBound
	}
	for i := 0; request.volume.needsWorker && i < len(nodes); i++ {
		if n := &nodes[i]; !n.info.IsWorker && n.isBlockedByRunsOnly(newDemand(new(request.withFailover()))) {
			return "Node " + n.info.Name + " " + cmp.Or(request.volume.whyNoServer, state.ServerRefusesDisk)
		}
	}
	return ""
}

// nodeWaits has the codes of runs that another node could help.
var nodeWaits = append([]Code{CodeWaitingForNode, CodeWaitingForVolume, CodeWaitingForReservation, CodeWaitingForShare, CodeWaitingForImage}, resourceWaits...)

// withMoveObstacle adds describeMoveObstacle to the details of a decision's reason.
func (r *round) withMoveObstacle(request *Request, d Decision) Decision {
	if d.Reason == nil || !slices.Contains(nodeWaits, d.Reason.Code) {
		return d
	}
	if d.Reason.Code == CodeWaitingForVolume && !request.volume.retryAt.IsZero() { // explainVolume has named the failed move
		return d
	}

	if text := describeMoveObstacle(r.nodes, request); text != "" {
		summary := cmp.Or(d.Reason.Summary, d.Reason.Message)
		if d.Reason.Code == CodeWaitingForNode { // waiting may never help, so the owner needs to see what would
			summary += ". " + text
		}
		d.Reason = &Reason{Code: d.Reason.Code, Message: d.Reason.Message + ". " + text, Summary: summary}
	}
	return d
}
