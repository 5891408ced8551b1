package scheduler

import (
	"slices"

	"berth/scheduler/score"
	"berth/state"
)

// nodeCache keeps the scheduler's copies of the nodes between passes over the queue, and only rereads those that have
// changed. With a thousand nodes, reading them all took more than half of the time needed to start a run.
type nodeCache struct {
	cursor state.ChangeCursor // the version of the state that nodes reflects, apart from stale ones
	nodes  []nodeState
	stale  map[string]bool // IDs of the nodes that the next update must reread
}

// update rereads the changed nodes from view, and invalidates their cached scores. It's fine if view is older than in
// the previous call, because the next call catches up.
func (c *nodeCache) update(view state.View, scores *score.Scorer) {
	changed, cursor, ok := view.ChangedNodes(c.cursor)
	c.cursor = cursor
	if !ok {
		// We don't know what has changed since the cursor, so reread every node.
		c.nodes = nil
		c.stale = map[string]bool{}
		for n := range view.Nodes() {
			c.stale[n.ID] = true
		}
	}

	for _, id := range changed {
		c.stale[id] = true
	}
	if len(c.stale) == 0 {
		return
	}

	var joined []nodeState
	removed := false
	for id := range c.stale {
		n := view.Node(id)
		if n == nil {
			removed = true
			continue
		}

		info := nodeInfoFromState(view, n)
		if i, known := findNode(c.nodes, id); known {
			c.nodes[i].reset(&info)
			scores.MarkChanged(i)
		} else {
			joined = append(joined, newNode(&info))
		}
	}
	clear(c.stale)

	if removed || len(joined) > 0 {
		c.nodes = slices.DeleteFunc(c.nodes, func(n nodeState) bool { return view.Node(n.info.ID) == nil })
		c.nodes = append(c.nodes, joined...)
		sortNodes(c.nodes)
		scores.ResetNodes()
	}
}
