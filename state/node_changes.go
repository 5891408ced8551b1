package state

import (
	"slices"
	"sync"

	"berth/gpu"
	"berth/model"
)

// nodeChangesSize is how many node changes are kept in memory. A reader that falls further behind must reread all
// nodes.
const nodeChangesSize = 4096

// nodeChanges is a ring buffer of recent changes to nodes and their devices, runs and volumes. It lets the scheduler
// reread one changed node instead of a thousand. It isn't replicated, and is empty after a restart.
type nodeChanges struct {
	mu   sync.Mutex
	ring [nodeChangesSize]nodeChange
	next uint64 // total number of changes added so far
}

// nodeChange records that a Raft log entry changed a node.
type nodeChange struct {
	index uint64 // index of the log entry
	node  string // node ID
}

// add records the nodes that a log entry changed. Call it before committing the entry, so that every view that includes
// the entry finds its changes here.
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

// since returns the nodes that changed after the given log index. ok is false if some of those changes have already
// been overwritten.
func (c *nodeChanges) since(index uint64) (nodes []string, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// Walk back from the newest change.
	for pos := c.next; pos > 0; pos-- {
		wrappedAround := c.next-pos == nodeChangesSize
		if wrappedAround {
			return nil, false
		}

		change := &c.ring[(pos-1)%nodeChangesSize]
		if change.index <= index {
			break
		}

		if !slices.Contains(nodes, change.node) {
			nodes = append(nodes, change.node)
		}
	}
	return nodes, true
}

// ChangeCursor marks how far a caller of View.ChangedNodes has read.
type ChangeCursor struct {
	changes *nodeChanges // the buffer that was read; a restore replaces it
	index   uint64       // log index of the view that was read
}

// ChangedNodes returns the nodes that differ between this view and the one that the cursor came from, along with a
// cursor for this view. A change to one of a node's devices, runs or volumes counts as a change to the node. The list
// may also include nodes that changed after this view. If ok is false, the caller must assume that every node changed.
func (v View) ChangedNodes(since ChangeCursor) (nodes []string, now ChangeCursor, ok bool) {
	now = ChangeCursor{v.db.changes, v.Index()}
	if since.changes != now.changes {
		return nil, now, false // the cursor is zero, or from before a restore
	}
	nodes, ok = since.changes.since(min(since.index, now.index))
	return nodes, now, ok
}

// noteNodeChange records that this log entry has changed the node or nodes that a row belongs to.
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
		if row.Incoming != nil { // the volume is being moved or restored, so the receiving node is affected too
			t.noteNodeChange(&model.Node{ID: row.Incoming.Node})
		}
	case *model.Backup:
		node = row.Target // where the backup is stored
	case *obsoleteFile:
		node = row.Node
	case *model.Reservation:
		for _, reserved := range row.Nodes {
			t.noteNodeChange(&model.Node{ID: reserved.Node})
		}
	}

	if node != "" && !slices.Contains(t.changedNodes, node) {
		t.changedNodes = append(t.changedNodes, node)
	}
}
