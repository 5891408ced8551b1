package state

import (
	"slices"
	"sync"

	"berth/gpu"
	"berth/model"
)

// nodeChangesSize is how many changes of nodes are in memory. A reader that is further behind must read all nodes
// again.
const nodeChangesSize = 4096

// nodeChanges has the latest changes of nodes: of the node itself, its devices, runs or
// volumes. With this list the scheduler reads one changed node instead of a thousand. The list
// isn't part of the state: after a start it is empty.
type nodeChanges struct {
	mu   sync.Mutex
	ring [nodeChangesSize]nodeChange
	next uint64 // number of all changes so far
}

type nodeChange struct {
	index uint64
	node  string
}

// add stores the changes of an entry. Call add before the commit of the entry, so that every view that contains the
// entry finds the changes here.
func (c *nodeChanges) add(index uint64, nodes []string) {
	if len(nodes) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, node := range nodes {
		c.ring[c.next%nodeChangesSize] = nodeChange{index, node}
		c.next++
	}
}

// since returns the nodes that have changed after an index. ok is false if older changes are
// already overwritten.
func (c *nodeChanges) since(index uint64) (nodes []string, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for n := c.next; n > 0; n-- {
		if c.next-n == nodeChangesSize {
			return nil, false
		}

		change := &c.ring[(n-1)%nodeChangesSize]
		if change.index <= index {
			break
		}

		if !slices.Contains(nodes, change.node) {
			nodes = append(nodes, change.node)
		}
	}
	return nodes, true
}

// ChangeCursor is a position in the changes of a state, for View.ChangedNodes.
type ChangeCursor struct {
	changes *nodeChanges
	index   uint64
}

// ChangedNodes returns the nodes that differ between this view and the view of a cursor, in
// themselves or in their devices, runs or volumes, and the cursor of this view. It may also return
// nodes that have changed since this view. If ok is false, any node may differ.
func (v View) ChangedNodes(since ChangeCursor) (nodes []string, now ChangeCursor, ok bool) {
	now = ChangeCursor{v.db.changes, v.Index()}
	if since.changes != now.changes {
		return nil, now, false // the cursor is zero, or from before a restore
	}
	nodes, ok = since.changes.since(min(since.index, now.index))
	return nodes, now, ok
}

// noteNodeChange adds the node of a row to the changed nodes of the entry.
func (t *entryTx) noteNodeChange(row any) {
	var node string
	switch row := row.(type) {
	case *model.Node:
		node = row.ID
	case *gpu.Device:
		node = row.Node
	case *model.Run:
		node = row.Node
	case *model.Volume:
		node = row.Node
		if row.Incoming != nil {
			t.noteNodeChange(&model.Node{ID: row.Incoming.Node})
		}
	case *model.Backup:
		node = row.Target
	case *obsoleteFile:
		node = row.Node
	case *model.Reservation:
		for _, h := range row.Hosts {
			t.noteNodeChange(&model.Node{ID: h.Node})
		}
	}

	if node != "" && !slices.Contains(t.changedNodes, node) {
		t.changedNodes = append(t.changedNodes, node)
	}
}
