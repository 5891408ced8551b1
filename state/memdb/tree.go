package memdb

import "slices"

// tree is an index, implemented as a copy-on-write B+ tree. A write copies the nodes on the path from the root to the
// row, so that other copies of the tree are unaffected. To avoid copying a node again and again, each copy is marked
// with an owner, which stands for the current series of writes. Later writes in that series modify the node in place.
type tree struct {
	root *treeNode

	// owner marks the nodes that can be modified in place. If it's nil, none can.
	owner *owner
}

// owner is a token that's compared by address. It needs a field because zero-size values can share an address.
type owner struct{ _ byte }

// treeNode is either a leaf, with one key per row, or an inner node, with a separator key between each pair of
// children. A separator is greater than all keys in the child to its left, and no greater than any to its right.
type treeNode struct {
	owner *owner
	leaf  bool
	keys  keyList
	items []any // rows in a leaf, and *treeNode children otherwise
}

// A node with more than maxNodeItems items is split. A node with fewer than minNodeItems is merged with a neighbor, if
// the two fit in one node.
const (
	maxNodeItems = 32
	minNodeItems = maxNodeItems / 4
)

func (n *treeNode) child(at int) *treeNode { return n.items[at].(*treeNode) }

// childIndex returns the position of the child that key belongs in.
func (n *treeNode) childIndex(key []byte) int {
	at, ok := n.keys.find(key)
	if ok {
		at++ // a key that equals a separator belongs to the child on its right
	}
	return at
}

// get returns the row with the given key, or nil if there is none.
func (t *tree) get(key []byte) any {
	n := t.root
	if n == nil {
		return nil
	}

	for !n.leaf {
		n = n.child(n.childIndex(key))
	}
	if at, ok := n.keys.find(key); ok {
		return n.items[at]
	}
	return nil
}

// set stores row under key, or deletes the key if row is nil. It returns the previous row.
func (t *tree) set(key []byte, row any) (previous any) {
	if row == nil && t.get(key) == nil {
		return nil // nothing to delete, so don't copy any nodes
	}

	if t.owner == nil {
		t.owner = new(owner)
	}
	var root *treeNode
	if t.root == nil {
		root = &treeNode{owner: t.owner, leaf: true}
	} else {
		root = t.root.mutableFor(t.owner)
	}

	previous = root.set(key, row)

	// Add a level if the root has overflowed, and remove levels that have only one child left.
	if len(root.items) > maxNodeItems {
		root = &treeNode{owner: t.owner, items: []any{root}}
		root.split(0, key)
	}
	for !root.leaf && len(root.items) == 1 {
		root = root.child(0)
	}

	t.root = root
	if len(root.items) == 0 {
		t.root = nil
	}
	return previous
}

// mutableFor returns n if o owns it, and otherwise a copy that o owns.
func (n *treeNode) mutableFor(o *owner) *treeNode {
	if n.owner == o {
		return n
	}
	items := append(make([]any, 0, len(n.items)), n.items...)
	return &treeNode{owner: o, leaf: n.leaf, keys: n.keys, items: items}
}

// set implements tree.set for the subtree under n, which must be mutable.
func (n *treeNode) set(key []byte, row any) (previous any) {
	if n.leaf {
		at, found := n.keys.find(key)
		if !found {
			// Insert a new row. tree.set has already ruled out deleting a missing key.
			n.keys = n.keys.with(at, key)
			n.items = slices.Concat(n.items[:at], []any{row}, n.items[at:])
			return nil
		}

		previous = n.items[at]
		if row == nil {
			n.keys = n.keys.without(at)
			n.items = slices.Delete(n.items, at, at+1)
		} else {
			n.items[at] = row
		}
		return previous
	}

	at := n.childIndex(key)
	child := n.child(at).mutableFor(n.owner)
	n.items[at] = child
	previous = child.set(key, row)

	// Rebalance if the child has become too large or too small.
	switch {
	case len(child.items) > maxNodeItems:
		n.split(at, key)
	case len(child.items) == 0:
		n.removeChild(at)
	case row == nil && len(child.items) < minNodeItems && len(n.items) > 1:
		if at == len(n.items)-1 {
			at-- // the last child merges with its left neighbor
		}
		n.merge(at)
	}
	return previous
}

// removeChild removes a child and the separator to its left. For the first child, it removes the one to its right.
func (n *treeNode) removeChild(at int) {
	n.items = slices.Delete(n.items, at, at+1)
	if len(n.items) == 0 {
		return
	}

	separator := at - 1
	if at == 0 {
		separator = 0
	}
	n.keys = n.keys.without(separator)
}

// split divides the child at the given position in two, after inserting key has made the child too large.
func (n *treeNode) split(at int, key []byte) {
	left := n.child(at)
	keys := left.keys.all()

	// If key went at the end, move only the last item. IDs arrive in ascending order, so splitting in the middle would
	// leave the left node half empty forever.
	cut := len(left.items) / 2
	if keys[len(keys)-1] <= string(key) {
		cut = len(left.items) - 1
	}

	// A leaf's new separator is a copy of the right half's first key. An inner node already has a separator between
	// the halves, which moves up.
	separator := cut
	if !left.leaf {
		separator--
	}

	right := &treeNode{
		owner: n.owner,
		leaf:  left.leaf,
		keys:  newKeyList(keys[cut:]),
		items: slices.Clone(left.items[cut:]),
	}
	left.keys = newKeyList(keys[:separator])
	left.items = slices.Clone(left.items[:cut])

	n.keys = n.keys.with(at, []byte(keys[separator]))
	n.items = slices.Insert(n.items, at+1, any(right))
}

// merge combines the children at positions at and at+1, unless the result would be nearly full.
func (n *treeNode) merge(at int) {
	left := n.child(at)
	right := n.child(at + 1)
	if len(left.items)+len(right.items) > maxNodeItems-minNodeItems {
		return
	}

	keys := left.keys.all()
	if !left.leaf {
		// The separator between two inner nodes moves down into the merged one.
		separator := n.keys.appendKey(nil, at)
		keys = append(keys, string(separator))
	}
	keys = append(keys, right.keys.all()...)

	n.items[at] = &treeNode{
		owner: n.owner,
		leaf:  left.leaf,
		keys:  newKeyList(keys),
		items: slices.Concat(left.items, right.items),
	}
	n.removeChild(at + 1)
}

// keyRange is a range of keys that includes the bound from, but not the bound until. A nil bound means no limit.
type keyRange struct {
	from, until []byte
	descending  bool // whether to visit the keys in descending order
}

// visitLeaves calls visit for each leaf that has keys in r. The positions of those keys within the leaf are
// [first, end). If visit returns false, visitLeaves stops and returns false.
func (n *treeNode) visitLeaves(r keyRange, visit func(leaf *treeNode, first, end int) bool) bool {
	if n == nil {
		return true
	}

	end := len(n.items)
	if r.until != nil {
		end, _ = n.keys.find(r.until)
		if !n.leaf {
			end++ // include the child that r ends in
		}
	}

	if n.leaf {
		first, _ := n.keys.find(r.from)
		if first >= end {
			return true
		}
		return visit(n, first, end)
	}

	first := 0
	if r.from != nil {
		first = n.childIndex(r.from)
	}

	// Only the outermost children need the bounds. The others lie entirely within r.
	for i := first; i < end; i++ {
		at := r.position(i, first, end)
		within := keyRange{descending: r.descending}
		if at == first {
			within.from = r.from
		}
		if at == end-1 {
			within.until = r.until
		}
		if !n.child(at).visitLeaves(within, visit) {
			return false
		}
	}
	return true
}

// position maps the loop index i in [first, end) to the item to visit, reversing the order for a backward range.
func (r keyRange) position(i, first, end int) int {
	if r.descending {
		return end - 1 - (i - first)
	}
	return i
}
