package state

import (
	"slices"
	"time"

	"berth/internal/message"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// A gang is a job whose containers, called ranks, work together across nodes. The ranks share a VXLAN network, and ping
// each other before they start. If a ping fails, a "failed path" is recorded on both nodes, and gangs avoid that pair
// of nodes for a while.

// connectGang assigns each rank of a newly placed gang a VXLAN network identifier (VNI), and stores the addresses of
// all ranks on each rank's run.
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
		updated := *runs.Get(t, "id", ranks[i].Run)
		updated.Ranks = ranks
		updated.GangWait = model.GangAwaitsContainers
		updated.RDMA = rdma
		t.runs.put(&updated)
	}
}

// commonRDMA returns the kind of RDMA link that every rank's node offers to the gang's workspace, or "" if the nodes
// differ.
func (t placer) commonRDMA(ranks []model.PlacedRank) model.RDMALink {
	rank0 := runs.Get(t, "id", ranks[0].Run)
	w := workspaces.Get(t, "id", rank0.Workspace)

	link := nodes.Get(t, "id", ranks[0].Node).RDMAFor(w)
	for _, rank := range ranks[1:] {
		if nodes.Get(t, "id", rank.Node).RDMAFor(w) != link {
			return ""
		}
	}
	return link
}

// takeVNIs allocates count VNIs from the cluster's counter. A VNI isn't reused until the counter wraps around, because
// a container that the cluster considers lost may still be sending to that VNI. After wrapping, the counter skips the
// VNIs of the ranks that are still active.
func (t placer) takeVNIs(count int) (vnis []uint32) {
	// The "connected" index holds the ranks of placed gangs.
	inUse := map[uint32]bool{}
	for run := range runs.Scan(t, "connected") {
		for i := range run.Ranks {
			inUse[run.Ranks[i].VNI] = true
		}
	}

	c := *t.cluster()
	skipped := (c.Incarnation - 1) * vnisPerIncarnation // jumps past the VNIs that a restore may have lost track of
	for len(vnis) < count {
		vni := uint32((c.VNICounter+skipped)%model.MaxRankVNI + 1) // #nosec G115 -- 24 bits
		c.VNICounter++
		if !inUse[vni] {
			vnis = append(vnis, vni)
		}
	}

	clusters.Put(t, &c)
	return vnis
}

// vnisPerIncarnation is how many VNIs are skipped for each increment of Cluster.Incarnation, the counter that a restore
// or recovery raises. A restore or recovery can lose log entries, while the gangs that those entries placed are still
// running and using their VNIs. In that case the incarnation jumps by 1000 (incarnationGap), which skips about a
// million VNIs.
const vnisPerIncarnation = 1024

// checkGangPaths returns why the suggested nodes can't carry a gang's traffic between them. The reason is empty if no
// problem is known.
func (t placer) checkGangPaths(ranks []Placement) (reason string, why message.Text) {
	var gangNodes []fit.GangNode
	for i := range ranks {
		if node := nodes.Get(t, "id", ranks[i].Suggestion.Node); node != nil {
			gangNodes = append(gangNodes, fit.GangNodeOf(node))
		}
	}

	if conflict := fit.FindGangConflict(gangNodes, t.at); conflict != nil {
		return model.ReasonGangUnreachable, message.Plain(conflict.Message)
	}
	return "", message.Text{}
}

// noteFailedPaths records a failed path to each rank that, according to the report, run couldn't ping. A report only
// affects pairs that include the reporting node, so one node can't mark the paths between others as failed.
func (t runRules) noteFailedPaths(run *model.Run, report *model.RunReport) {
	if report.Reason != model.ReasonGangUnreachable || run.GangWait != model.GangAwaitsPings {
		return
	}
	if !hasStayedUp(t, run.Node, run.Times.Assigned) {
		return
	}

	own := run.Ranks[run.Rank]
	for rank, peer := range run.Ranks {
		if !slices.Contains(report.UnreachableRanks, rank) || peer.Node == own.Node {
			continue
		}
		if hasStayedUp(t, peer.Node, run.Times.Assigned) {
			t.nodes.addFailedPath(own.Node, peer, report.DroppedMTU)
			t.nodes.addFailedPath(peer.Node, own, report.DroppedMTU)
		}
	}
}

// hasStayedUp reports whether a node has been reachable, with no change in readiness, since the given time. A ping that
// failed because a node was down says nothing about the network, so callers use this to ignore such failures.
func hasStayedUp(in memdb.Reader, id string, since time.Time) bool {
	node := nodes.Get(in, "id", id)
	return node != nil && node.Reachable && !node.Since.After(since)
}

// addFailedPath records that a node couldn't reach peer's node. It replaces any earlier record for that pair, and drops
// expired ones. droppedMTU is the packet size that failed, or 0 if small pings failed too.
func (t nodeRules) addFailedPath(node string, peer model.PlacedRank, droppedMTU int) {
	updated := *nodes.Get(t, "id", node)
	updated.FailedPaths = slices.DeleteFunc(slices.Clone(updated.FailedPaths), func(p model.FailedPath) bool {
		return p.Node == peer.Node || !p.Until.After(t.at)
	})
	updated.FailedPaths = append(updated.FailedPaths, model.FailedPath{
		Node:       peer.Node,
		Address:    peer.Address,
		Until:      t.at.Add(model.FailedPathDuration),
		DroppedMTU: droppedMTU,
	})
	t.put(&updated)
}
