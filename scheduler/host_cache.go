package scheduler

import (
	"slices"

	"berth/scheduler/score"
	"berth/state"
)

// hostCache keeps the hosts between two passes over the queue, and reads only changed nodes again. With a thousand nodes,
// reading all of them took more than half of the time to start a run.
type hostCache struct {
	mark  state.ChangeCursor // version of the state that the hosts show, except stale hosts
	hosts []host
	stale map[string]bool // ids of the nodes that the next update reads again
}

// update reads the changed nodes from view, a snapshot of the cluster state. view may be older than in the previous
// call; the next call corrects that.
func (c *hostCache) update(view state.View, scores *score.Scorer) {
	changed, mark, ok := view.ChangedNodes(c.mark)
	c.mark = mark
	// The changes since the mark are unknown, so all nodes are read again.
	if !ok {
		c.hosts = nil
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

	var joined []host
	hasRemoved := false
	for node := range c.stale {
		n := view.Node(node)
		if n == nil {
			hasRemoved = true
			continue
		}

		info := nodeInfoFromState(view, n)
		if i, known := findHost(c.hosts, node); known {
			c.hosts[i].reset(&info)
			scores.MarkChanged(i)
		} else {
			joined = append(joined, newHost(&info))
		}
	}

	clear(c.stale)
	if hasRemoved || len(joined) > 0 {
		c.hosts = slices.DeleteFunc(c.hosts, func(h host) bool { return view.Node(h.node.ID) == nil })
		c.hosts = append(c.hosts, joined...)
		sortHosts(c.hosts)
		scores.ResetHosts()
	}
}
