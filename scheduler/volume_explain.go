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
func explainVolume(hosts []host, d *demand) *Reason {
	request := d.request
	isOtherChoice := func(h host) bool { return h.node.ID != request.Node && canEverFit(d.candidateOn(&h)) }
	if request.Node == "" || request.volume.mayMove && slices.ContainsFunc(hosts, isOtherChoice) {
		return nil
	}

	name := request.Node
	problem := "is no longer in the cluster"
	if i, found := findHost(hosts, request.Node); found {
		name, problem = hosts[i].node.Name, d.candidateOn(&hosts[i]).describeHome()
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

// describeHome says why a run doesn't start on the host with its volume; empty: the host is only busy.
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

	if closed := statusText(cmp.Or(c.host.node.Status&fit.NodeUnreachable, c.host.node.Status)); closed != "" {
		return "is " + closed
	}
	if c.demand.request.volume.hasFreeHost {
		return "is busy"
	}
	return ""
}

// describeMoveObstacle says what keeps the volume of a run off hosts that the run could use otherwise; empty: nothing.
func describeMoveObstacle(hosts []host, request *Request) string {
	if !request.volume.retryAt.IsZero() {
		return request.volume.whyBound
	}
	for i := 0; request.volume.needsWorker && i < len(hosts); i++ {
		if h := &hosts[i]; !h.node.IsWorker && h.isBlockedByRunsOnly(newDemand(new(request.withFailover()))) {
			return "Node " + h.node.Name + " " + cmp.Or(request.volume.whyNoServer, state.ServerRefusesDisk)
		}
	}
	return ""
}

// hostWaits has the codes of runs that another host could help.
var hostWaits = append([]Code{CodeWaitingForNode, CodeWaitingForVolume, CodeWaitingForReservation, CodeWaitingForShare, CodeWaitingForImage}, resourceWaits...)

// withMoveObstacle adds describeMoveObstacle to the details of a decision's reason.
func (r *round) withMoveObstacle(request *Request, d Decision) Decision {
	if d.Reason == nil || !slices.Contains(hostWaits, d.Reason.Code) {
		return d
	}
	if d.Reason.Code == CodeWaitingForVolume && !request.volume.retryAt.IsZero() { // explainVolume has named the failed move
		return d
	}

	if text := describeMoveObstacle(r.hosts, request); text != "" {
		summary := cmp.Or(d.Reason.Summary, d.Reason.Message)
		if d.Reason.Code == CodeWaitingForNode { // waiting may never help, so the owner needs to see what would
			summary += ". " + text
		}
		d.Reason = &Reason{Code: d.Reason.Code, Message: d.Reason.Message + ". " + text, Summary: summary}
	}
	return d
}
