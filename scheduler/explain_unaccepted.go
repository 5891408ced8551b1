package scheduler

import (
	"slices"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
)

// When a worker node reports new or changed hardware, no run may use that hardware until a cluster admin accepts it.
// Until then, the reported values are kept in Node.Offers. A run that could use such hardware must wait instead of
// failing as impossible, and the run's message shows the command for accepting the hardware.

// infoIfAccepted returns node n as it would be if its new hardware were accepted, or nil if it has none.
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

// ifAccepted returns the node as if its new hardware were accepted. Use it only for explanations, never to place runs.
func (n *nodeState) ifAccepted() *nodeState {
	if n.info.IfAccepted == nil {
		return n
	}
	return new(newNode(n.info.IfAccepted))
}

// describeUnaccepted returns a message about a node whose unaccepted hardware would help the run, or "" if there is no
// such node.
func describeUnaccepted(nodes []nodeState, d *demand) string {
	for i := range nodes {
		if nodes[i].info.IfAccepted == nil {
			continue
		}

		current := &nodes[i]
		accepted := nodes[i].ifAccepted()
		becomesPossible := d.maxRunsOn(current) == 0 && d.maxRunsOn(accepted) > 0

		// accepted doesn't include this round's placements, so compare it with a fresh node that doesn't either.
		startsToFit := d.fitsOn(accepted) && !d.fitsOn(new(newNode(current.info)))
		if becomesPossible || startsToFit {
			return unacceptedText(current.info)
		}
	}
	return ""
}

func unacceptedText(n *NodeInfo) string {
	return "new hardware on " + n.Name + " needs admin approval. To accept it: berth admin node accept " + n.Name
}

// explainUnacceptedGang returns the reason for a gang (size runs that start together) that would fit once new hardware
// is accepted, or nil if it still wouldn't fit. Call it only for a gang that is too large for the accepted hardware.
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

// withUnaccepted extends reason if unaccepted hardware would help the run. If the run can only fit on that hardware, it
// replaces the reason, so that the run waits instead of failing.
func withUnaccepted(reason *Reason, nodes []nodeState, d *demand) *Reason {
	text := describeUnaccepted(nodes, d)
	if text == "" {
		return reason
	}

	possible := slices.ContainsFunc(nodes, func(n nodeState) bool { return d.maxRunsOn(&n) > 0 })
	if !possible {
		return &Reason{Code: CodeWaitingForAcceptance, Message: text}
	}

	return &Reason{
		Code:    reason.Code,
		Message: reason.Message + "; " + text,
		Summary: reason.shortText(),
	}
}
