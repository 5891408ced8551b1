package scheduler

import (
	"cmp"
	"fmt"
	"slices"

	"berth/state"
	"berth/state/fit"
)

// A run's volume is stored on one node, its home (Request.Node). This file explains waits that are caused by the
// volume: the home can't take the run, or the volume can't move to a node that could.

// explainVolume returns the reason for a run that is waiting for the node that stores its volume. It returns nil if the
// run is only waiting for resources, or can use other nodes.
func explainVolume(nodes []nodeState, d *demand) *Reason {
	request := d.request
	if request.Node == "" {
		return nil
	}

	isOtherChoice := func(n nodeState) bool { return n.info.ID != request.Node && canEverFit(d.candidateOn(&n)) }
	if request.volume.canMove && slices.ContainsFunc(nodes, isOtherChoice) {
		return nil
	}

	// These defaults apply if the home has been removed.
	name := request.Node
	problem := "is no longer in the cluster"
	if i, found := findNode(nodes, request.Node); found {
		name = nodes[i].info.Name
		problem = d.candidateOn(&nodes[i]).describeHome()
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

// describeHome says why a run can't start on c's node, which stores its volume. It returns "" if the node is just busy
// and the run wouldn't fit on another node either, because the volume isn't to blame for that wait.
func (c candidate) describeHome() string {
	// First look for a condition that the node could never meet, even if it were idle.
	for _, f := range filters {
		if f.canEverPass(c) {
			continue
		}
		if f.describe != nil {
			return f.describe(c)
		}
		has, needs := formatPair(f, f.capacity(c), f.requested(c))
		return "has only " + has + c.cpuOnlyText() + " (needs " + needs + ")"
	}

	// If the node is unreachable, say so in preference to any other problem.
	status := c.node.info.Status
	if status&fit.NodeUnreachable != 0 {
		status = fit.NodeUnreachable
	}
	if text := statusText(status); text != "" {
		return "is " + text
	}

	if c.demand.request.volume.fitsOnOtherNode {
		return "is busy"
	}
	return ""
}

// describeMoveObstacle says what keeps a run's volume from moving to nodes that the run could otherwise use. It returns
// "" if nothing does.
func describeMoveObstacle(nodes []nodeState, request *Request) string {
	moveFailed := !request.volume.retryAt.IsZero()
	if moveFailed {
		return request.volume.whyBound
	}
	if !request.volume.needsWorker {
		return ""
	}

	// The volume can only go to worker nodes. Look for a server node that could otherwise take the run.
	for i := range nodes {
		n := &nodes[i]
		if n.info.IsWorker {
			continue
		}

		anywhere := request.withFailover()
		if n.isBlockedByRunsOnly(newDemand(&anywhere)) {
			return "Node " + n.info.Name + " " + cmp.Or(request.volume.whyNoServer, state.ServerRefusesDisk)
		}
	}
	return ""
}

// nodeWaits lists the codes that mean a run might start sooner on another node.
var nodeWaits = append([]Code{
	CodeWaitingForNode, CodeWaitingForVolume, CodeWaitingForReservation, CodeWaitingForShare, CodeWaitingForImage,
}, resourceWaits...)

// withMoveObstacle returns d with a note on why the run's volume can't move, if that is keeping the run waiting.
func (r *round) withMoveObstacle(request *Request, d Decision) Decision {
	if d.Reason == nil || !slices.Contains(nodeWaits, d.Reason.Code) {
		return d
	}
	if d.Reason.Code == CodeWaitingForVolume && !request.volume.retryAt.IsZero() {
		return d // explainVolume has already mentioned the failed move
	}

	text := describeMoveObstacle(r.nodes, request)
	if text == "" {
		return d
	}

	summary := d.Reason.shortText()
	if d.Reason.Code == CodeWaitingForNode { // waiting may never help, so show the obstacle in lists too
		summary += ". " + text
	}
	d.Reason = &Reason{Code: d.Reason.Code, Message: d.Reason.Message + ". " + text, Summary: summary}
	return d
}
