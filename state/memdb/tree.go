package memdb

import "slices"

// tree is an index: a copy-on-write B+ tree with rows in the order of their keys. A write
// copies the nodes from the root to the row, so that copies of the tree stay unchanged. A
// node that was already copied for the same owner is changed in place.
type tree struct {
	root  *treeNode
	owner *owner // of the nodes that may be changed in place; nil: none may
}

// owner identifies a sequence of writes by its address. It has a field because values of
// size 0 may share one address.
type owner struct{ _ byte }

// treeNode is a leaf with a key for each row, or an inner node with a key between each two children. Such a key is above
// all keys of the child before it, and at most the lowest key of the child after it.
type treeNode struct {
	owner *owner
	leaf  bool
	keys  keyList
	items []any // rows, or children of the type *treeNode
}

// A node with more than maxNodeItems is split. A node with fewer than minNodeItems is merged
// with its neighbour if both fit into one node.
const (
	maxNodeItems = 32
	minNodeItems = maxNodeItems / 4
)

func (n *treeNode) child(at int) *treeNode { return n.items[at].(*treeNode) }

// childIndex returns the position of the child that a key belongs to.
func (n *treeNode) childIndex(key []byte) int {
	at, ok := n.keys.find(key)
	if ok {
		at++
	}
	return at
}

// get returns the row with a key, nil when there is none.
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

// set writes the row with a key, or removes the row if it is nil. It returns the previous row.
func (t *tree) set(key []byte, row any) (previous any) {
	if row == nil && t.get(key) == nil {
		return nil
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

// mutableFor returns the node if the owner may change it in place, else a copy.
func (n *treeNode) mutableFor(o *owner) *treeNode {
	if n.owner == o {
		return n
	}
	return &treeNode{owner: o, leaf: n.leaf, keys: n.keys, items: append(make([]any, 0, len(n.items)), n.items...)}
}

// set does the work of tree.set in a node that may be changed in place.
func (n *treeNode) set(key []byte, row any) (previous any) {
	if n.leaf {
		at, ok := n.keys.find(key)
		if !ok {
			n.keys, n.items = n.keys.with(at, key), slices.Concat(n.items[:at], []any{row}, n.items[at:])
			return nil
		}

		previous = n.items[at]
		if n.items[at] = row; row == nil {
			n.keys, n.items = n.keys.without(at), slices.Delete(n.items, at, at+1)
		}
		return previous
	}

	at := n.childIndex(key)
	child := n.child(at).mutableFor(n.owner)
	n.items[at] = child
	previous = child.set(key, row)
	switch {
	case len(child.items) > maxNodeItems:
		n.split(at, key)
	case len(child.items) == 0:
		n.removeChild(at)
	case row == nil && len(child.items) < minNodeItems && len(n.items) > 1:
		n.merge(min(at, len(n.items)-2))
	}
	return previous
}

func (n *treeNode) removeChild(at int) {
	if n.items = slices.Delete(n.items, at, at+1); len(n.items) > 0 {
		n.keys = n.keys.without(max(0, at-1))
	}
}

// split divides a child that has become too large by the insertion of a key. If the key is the last in the child, the
// left half keeps all other items: ids come in rising order, so a split in the middle would leave the left node half
// empty for ever.
func (n *treeNode) split(at int, key []byte) {
	left := n.child(at)
	keys := left.keys.all()
	cut := len(left.items) / 2
	if keys[len(keys)-1] <= string(key) {
		cut = len(left.items) - 1
	}

	between := cut // the position of the key that goes between the halves
	if !left.leaf {
		between--
	}

	right := &treeNode{
		owner: n.owner,
		leaf:  left.leaf,
		keys:  newKeyList(keys[cut:]),
		items: slices.Clone(left.items[cut:]),
	}

	left.keys = newKeyList(keys[:between])
	left.items = slices.Clone(left.items[:cut])
	n.keys, n.items = n.keys.with(at, []byte(keys[between])), slices.Insert(n.items, at+1, any(right))
}

// merge replaces two neighbouring children by one, unless that would be nearly full.
func (n *treeNode) merge(at int) {
	left := n.child(at)
	right := n.child(at + 1)
	if len(left.items)+len(right.items) > maxNodeItems-minNodeItems {
		return
	}

	keys := left.keys.all()
	if !left.leaf {
		keys = append(keys, string(n.keys.appendKey(nil, at)))
	}

	n.items[at] = &treeNode{
		owner: n.owner,
		leaf:  left.leaf,
		keys:  newKeyList(append(keys, right.keys.all()...)),
		items: slices.Concat(left.items, right.items),
	}
	n.removeChild(at + 1)
}

// keyRange has the keys from one key on, and below another key. nil is no limit.
type keyRange struct {
	from, until []byte
	isBackward  bool // the last key comes first
}

// visitLeaves passes each leaf with keys in a range to visit, with the positions of these keys, until visit returns false.
// It returns false then.
func (n *treeNode) visitLeaves(r keyRange, visit func(leaf *treeNode, first, end int) bool) bool {
	if n == nil {
		return true
	}

	first := 0
	end := len(n.items)
	if r.until != nil {
		if end, _ = n.keys.find(r.until); !n.leaf {
			end++
		}
	}

	if n.leaf {
		first, _ = n.keys.find(r.from)
		return first >= end || visit(n, first, end)
	}

	if r.from != nil {
		first = n.childIndex(r.from)
	}

	for i := first; i < end; i++ {
		at := r.position(i, first, end)
		within := keyRange{isBackward: r.isBackward}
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

// position returns i, or in a backward range the position that is as far from the end.
func (r keyRange) position(i, first, end int) int {
	if r.isBackward {
		return end - 1 - (i - first)
	}
	return i
}
