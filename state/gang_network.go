package state

import (
	"slices"
	"time"

	"berth/internal/message"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// The ranks of a gang (jobs that start and end together) share a VXLAN network, and ping each other before their start.
// If a ping fails, both nodes store a "failed path", and gangs avoid this pair of nodes for a while.

// connectGang gives each rank of a placed gang a VXLAN network identifier (VNI) and the places of all ranks.
func (t placer) connectGang(placements []Placement) {
	ranks := make([]model.PlacedRank, len(placements))
	vnis := t.takeVNIs(len(placements))
	for i := range placements {
		run := runs.Get(t, "id", placements[i].Run)
		node := nodes.Get(t, "id", run.Node)
		ranks[run.Rank] = model.PlacedRank{
			Run:      run.ID,
			Name:     model.Hostname(instanceName(t, run)),
			Node:     node.ID,
			NodeName: node.Name,
			Address:  node.Facts.GangAddress,
			VNI:      vnis[run.Rank],
			MTU:      node.Facts.GangInterface.MTU,
		}
	}

	rdma := t.commonRDMA(ranks)
	for i := range ranks {
		n := *runs.Get(t, "id", ranks[i].Run)
		n.Ranks = ranks
		n.GangWait = model.GangAwaitsContainers
		n.RDMA = rdma
		t.runs.put(&n)
	}
}

// commonRDMA returns the kind of RDMA that the nodes of all ranks give to the workspace of a gang; empty: none.
func (t placer) commonRDMA(ranks []model.PlacedRank) model.RDMALink {
	w := workspaces.Get(t, "id", runs.Get(t, "id", ranks[0].Run).Workspace)
	link := nodes.Get(t, "id", ranks[0].Node).RDMAFor(w)
	for _, m := range ranks[1:] {
		if nodes.Get(t, "id", m.Node).RDMAFor(w) != link {
			return ""
		}
	}
	return link
}

// takeVNIs returns the next values of the cluster's counter. A free VNI isn't used again before the counter wraps
// around, because a container that the state has given up may still send to the VNI. After the wrap-around, the counter
// skips every VNI to which a live rank can send.
func (t placer) takeVNIs(count int) (vnis []uint32) {
	isLive := map[uint32]bool{}
	for run := range runs.Scan(t, "connected") {
		for i := range run.Ranks {
			isLive[run.Ranks[i].VNI] = true
		}
	}

	c := *t.cluster()
	for len(vnis) < count {
		vni := uint32((c.VNICounter+(c.Incarnation-1)*vnisPerIncarnation)%model.MaxRankVNI + 1) // #nosec G115 -- 24 bits
		c.VNICounter++
		if !isLive[vni] {
			vnis = append(vnis, vni)
		}
	}

	clusters.Put(t, &c)
	return vnis
}

// vnisPerIncarnation is how many VNIs are skipped for each step of Cluster.Incarnation, which rises with each restore or
// recovery. If log entries were lost, the gangs of these entries may still run and use their VNIs. The incarnation then
// rises by 1000 (incarnationGap), so a million VNIs are skipped.
const vnisPerIncarnation = 1024

// checkGangPaths returns why the suggested nodes can't exchange the packets of a gang; empty: no conflict between the
// nodes is known.
func (t placer) checkGangPaths(ranks []Placement) (reason string, why message.Text) {
	var hosts []fit.GangNode
	for i := range ranks {
		if node := nodes.Get(t, "id", ranks[i].Suggestion.Node); node != nil {
			hosts = append(hosts, fit.GangNodeOf(node))
		}
	}
	if conflict := fit.FindGangConflict(hosts, t.at); conflict != nil {
		return model.ReasonGangUnreachable, message.Plain(conflict.Message)
	}
	return "", message.Text{}
}

// noteFailedPaths keeps gangs off the pairs of nodes whose ranks couldn't reach each other. A report only affects
// pairs that include the reporting node.
func (t runRules) noteFailedPaths(run *model.Run, r *model.RunReport) {
	if r.Reason != model.ReasonGangUnreachable || run.GangWait != model.GangAwaitsPings || !hasStayedUp(t, run.Node, run.Times.Assigned) {
		return
	}
	own := run.Ranks[run.Rank]
	for rank, peer := range run.Ranks {
		if slices.Contains(r.UnreachableRanks, rank) && peer.Node != own.Node && hasStayedUp(t, peer.Node, run.Times.Assigned) {
			t.nodes.addFailedPath(own.Node, peer, r.DroppedMTU)
			t.nodes.addFailedPath(peer.Node, own, r.DroppedMTU)
		}
	}
}

// hasStayedUp reports whether a node has been reachable, with unchanged readiness, since a time. Pings also fail during
// the outage of a host, which is no reason to avoid the host later.
func hasStayedUp(in memdb.Reader, id string, since time.Time) bool {
	node := nodes.Get(in, "id", id)
	return node != nil && node.Reachable && !node.Since.After(since)
}

func (t nodeRules) addFailedPath(node string, peer model.PlacedRank, droppedMTU int) {
	n := *nodes.Get(t, "id", node)
	n.FailedPaths = slices.DeleteFunc(slices.Clone(n.FailedPaths), func(p model.FailedPath) bool { return p.Node == peer.Node || !p.Until.After(t.at) })
	n.FailedPaths = append(n.FailedPaths, model.FailedPath{
		Node:       peer.Node,
		Address:    peer.Address,
		Until:      t.at.Add(model.FailedPathDuration),
		DroppedMTU: droppedMTU,
	})
	t.put(&n)
}
