package fit

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
)

// A gang is a job whose containers (ranks) start together and talk to each other over the network. This file checks
// that the nodes chosen for a gang can reach one another.

// GangNode holds the properties of a node that determine whether it can exchange gang traffic with other nodes.
type GangNode struct {
	ID, Name, Address string
	FailedPaths       []model.FailedPath // the nodes that this one has failed to reach
}

// GangNodeOf returns the GangNode for n.
func GangNodeOf(n *model.Node) GangNode {
	return GangNode{ID: n.ID, Name: n.Name, Address: n.Facts.GangAddress, FailedPaths: n.FailedPaths}
}

// HasAddress reports whether the node has an address that other nodes can send gang traffic to.
func (n *GangNode) HasAddress() bool {
	_, ok := model.ParseGangAddress(n.Address)
	return ok
}

// failedPath returns the recorded failure of the network path to peer's current address, or the zero value if there is
// none.
func (n *GangNode) failedPath(peer *GangNode) model.FailedPath {
	for _, p := range n.FailedPaths {
		if p.Node == peer.ID && p.Address == peer.Address {
			return p
		}
	}
	return model.FailedPath{}
}

// GangConflict is a pair of nodes that can't run ranks of the same gang. A is the more likely culprit: the node without
// an address, or else the one with more failed paths.
type GangConflict struct {
	A, B    GangNode
	Message string
}

// FindGangConflict returns the first conflict among the nodes of a gang's ranks, or nil if there is none.
func FindGangConflict(nodes []GangNode, now time.Time) *GangConflict {
	for i := range nodes {
		for j := range i {
			a := &nodes[j]
			b := &nodes[i]
			if a.ID == b.ID {
				continue
			}

			// Swap the nodes if b is the more likely culprit.
			if a.HasAddress() && (!b.HasAddress() || len(b.FailedPaths) > len(a.FailedPaths)) {
				a, b = b, a
			}
			if message := checkGangPath(a, b, now); message != "" {
				return &GangConflict{A: *a, B: *b, Message: message}
			}
		}
	}
	return nil
}

// checkGangPath explains why a and b can't exchange gang traffic, or returns "" if they can. If one of the nodes has
// no address, it must be a.
func checkGangPath(a, b *GangNode, now time.Time) string {
	// The pair is avoided as long as both nodes have an unexpired record of the failure.
	path := a.failedPath(b)
	avoided := path.Until.After(now) && b.failedPath(a).Until.After(now)

	switch {
	case !a.HasAddress():
		return fmt.Sprintf("node %s has no address for multi-node jobs. Ask a cluster admin to set [network] gang_address on it", a.Name)
	case a.Address == b.Address:
		return fmt.Sprintf("nodes %s and %s have the same gang address (%s). "+
			"Ask a cluster admin to give each its own [network] gang_address", a.Name, b.Name, a.Address)
	case avoided && path.DroppedMTU > 0:
		return fmt.Sprintf("full-size packets (MTU %d) are dropped between %s (%s) and %s (%s); avoiding this pair until %s. "+
			"Ask a cluster admin to raise the MTU of the network between them or lower it on both nodes, "+
			"then run berth admin node uncordon %[2]s",
			path.DroppedMTU, a.Name, a.Address, b.Name, b.Address, words.Time(path.Until))
	case avoided:
		return fmt.Sprintf("network check failed between %s (%s) and %s (%s); avoiding this pair until %s. "+
			"Ask a cluster admin to allow UDP traffic between them on [network] gang_port, then run berth admin node uncordon %[1]s",
			a.Name, a.Address, b.Name, b.Address, words.Time(path.Until))
	}
	return ""
}
