package scheduler

import (
	"cmp"
	"slices"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
)

// New or changed hardware of a worker gets no runs until a cluster admin accepts it. Until then it is called waiting
// hardware, and the node's new values are in Node.Offers. A run that could use waiting hardware must not fail as
// impossible, and its message names the command for the admin.

// infoIfAccepted returns a node as it would be if a cluster admin accepted its waiting hardware; nil: no hardware waits.
func infoIfAccepted(n *model.Node, devices []gpu.Device, used fit.Capacity) *NodeInfo {
	if !n.HasWaitingHardware() {
		return nil
	}

	node := *n
	node.Shares = n.Offers.Shares
	node.Offers = nil
	if n.Offers.Facts != nil {
		node.Facts = *n.Offers.Facts
	}

	devices = slices.Clone(devices)
	for i := range devices {
		devices[i].Unaccepted = false
	}
	return new(newNodeInfo(&node, devices, used))
}

// ifAccepted returns the node with its waiting hardware. The result is only for explanations: no run is placed there.
func (n *nodeState) ifAccepted() *nodeState {
	if n.info.IfAccepted == nil {
		return n
	}
	return new(newNode(n.info.IfAccepted))
}

// describeUnaccepted returns a message about a node whose waiting hardware would help a run; empty: there is no such node.
func describeUnaccepted(nodes []nodeState, d *demand) string {
	for i := range nodes {
		if nodes[i].info.IfAccepted == nil {
			continue
		}

		now := &nodes[i]
		accepted := nodes[i].ifAccepted()
		becomesPossible := d.maxRunsOn(now) == 0 && d.maxRunsOn(accepted) > 0

		// newNode leaves out the placements of the current pass over the queue, which the node accepted lacks too.
		beginsToFit := d.fitsOn(accepted) && !d.fitsOn(new(newNode(now.info)))
		if becomesPossible || beginsToFit {
			return unacceptedText(now.info)
		}
	}
	return ""
}

func unacceptedText(n *NodeInfo) string {
	return "new hardware on " + n.Name + " needs admin approval. To accept it: berth admin node accept " + n.Name
}

// explainUnacceptedGang returns the reason for a gang that fits only with waiting hardware; nil: the gang doesn't fit with
// this hardware either. The gang must be too large for the accepted hardware.
func explainUnacceptedGang(nodes []nodeState, d *demand, size int) *Reason {
	possible := 0
	text := ""
	for i := range nodes {
		ranks := d.maxRunsOn(nodes[i].ifAccepted())
		possible = min(size, possible+ranks)
		if ranks > d.maxRunsOn(&nodes[i]) {
			text = unacceptedText(nodes[i].info)
		}
	}

	if possible < size {
		return nil
	}
	return &Reason{Code: CodeWaitingForAcceptance, Message: text}
}

// withUnaccepted extends the reason of a run if waiting hardware would help the run. If the run can fit only on that
// hardware, the reason is replaced, so that the run waits and doesn't fail.
func withUnaccepted(reason *Reason, nodes []nodeState, d *demand) *Reason {
	text := describeUnaccepted(nodes, d)
	switch {
	case text == "":
		return reason
	case !slices.ContainsFunc(nodes, func(n nodeState) bool { return d.maxRunsOn(&n) > 0 }):
		return &Reason{Code: CodeWaitingForAcceptance, Message: text}
	}

	return &Reason{
		Code:    reason.Code,
		Message: reason.Message + "; " + text,
		Summary: cmp.Or(reason.Summary, reason.Message),
	}
}
