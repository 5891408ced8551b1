package state

import (
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// noteFailedPaths keeps gangs off the pairs of nodes whose members couldn't reach each other. A report only affects
// pairs that include the reporting node.
func (t runRules) noteFailedPaths(run *model.Run, r *model.RunReport) {
	if r.Reason != model.ReasonGangUnreachable || run.GangWait != model.GangAwaitsPings || !hasStayedUp(t, run.Node, run.Times.Assigned) {
		return
	}
	own := run.Members[run.Rank]
	for rank, peer := range run.Members {
		if slices.Contains(r.UnreachableRanks, rank) && peer.Node != own.Node && hasStayedUp(t, peer.Node, run.Times.Assigned) {
			t.nodes.addFailedPath(own.Node, peer)
			t.nodes.addFailedPath(peer.Node, own)
		}
	}
}

// hasStayedUp reports whether a node has been reachable, with unchanged readiness, since a time. Pings also fail during
// the outage of a host, which is no reason to avoid the host later.
func hasStayedUp(in memdb.Reader, id string, since time.Time) bool {
	node := nodes.Get(in, "id", id)
	return node != nil && node.Reachable && !node.Since.After(since)
}

func (t nodeRules) addFailedPath(node string, peer model.PlacedMember) {
	n := *nodes.Get(t, "id", node)
	n.FailedPaths = slices.DeleteFunc(slices.Clone(n.FailedPaths), func(p model.FailedPath) bool { return p.Node == peer.Node || !p.Until.After(t.at) })
	n.FailedPaths = append(n.FailedPaths, model.FailedPath{Node: peer.Node, Address: peer.Address, Until: t.at.Add(model.FailedPathDuration)})
	t.put(&n)
}
