package scheduler

import (
	"slices"

	"berth/scheduler/score"
	"berth/state"
)

// nodeCache keeps the nodes between two passes over the queue, and reads only changed nodes again. With a thousand nodes,
// reading all of them took more than half of the time to start a run.
type nodeCache struct {
	mark  state.ChangeCursor // version of the state that the nodes show, except stale nodes
	nodes []nodeState
	stale map[string]bool // ids of the nodes that the next update reads again
}

// update reads the changed nodes from view, a snapshot of the cluster state. view may be older than in the previous
// call; the next call corrects that.
func (c *nodeCache) update(view state.View, scores *score.Scorer) {
	changed, mark, ok := view.ChangedNodes(c.mark)
	c.mark = mark
	// The changes since the mark are unknown, so all nodes are read again.
	if !ok {
		c.nodes = nil
		c.stale = map[string]bool{}
		for n := range view.Nodes() {
			c.stale[n.ID] = true
		}
	}

	for _, node := range changed {
		c.stale[node] = true
	}

	if len(c.stale) == 0 {
		return
	}

	var joined []nodeState
	hasRemoved := false
	for node := range c.stale {
		n := view.Node(node)
		if n == nil {
			hasRemoved = true
			continue
		}

		info := nodeInfoFromState(view, n)
		if i, known := findNode(c.nodes, node); known {
			c.nodes[i].reset(&info)
			scores.MarkChanged(i)
		} else {
			joined = append(joined, newNode(&info))
		}
	}

	clear(c.stale)
	if hasRemoved || len(joined) > 0 {
		c.nodes = slices.DeleteFunc(c.nodes, func(n nodeState) bool { return view.Node(n.info.ID) == nil })
		c.nodes = append(c.nodes, joined...)
		sortNodes(c.nodes)
		scores.ResetNodes()
	}
}
