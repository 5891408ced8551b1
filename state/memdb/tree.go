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

// treeNode is a leaf with rows, or an inner node with child nodes. In an inner node the key
// of an item is at most the lowest key in its child, and above all keys of the children
// before it. The key of the first item isn't used.
type treeNode struct {
	owner *owner
	leaf  bool
	items []item
}

type item struct {
	key string
	row any // in an inner node: the child, a *treeNode
}

// A node with more than maxNodeItems is split. A node with fewer than minNodeItems is merged
// with its neighbour if both fit into one node.
const (
	maxNodeItems = 32
	minNodeItems = maxNodeItems / 4
)

// searchItems returns the position of a key, or the position where it would be inserted.
func searchItems(items []item, key []byte) (at int, ok bool) {
	end := len(items)
	for at < end {
		if middle := (at + end) / 2; items[middle].key < string(key) {
			at = middle + 1
		} else {
			end = middle
		}
	}
	return at, at < len(items) && items[at].key == string(key)
}

// childIndex returns the position of the child that a key belongs to.
func (n *treeNode) childIndex(key []byte) int {
	at, ok := searchItems(n.items[1:], key)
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
		n = n.items[n.childIndex(key)].row.(*treeNode)
	}
	if at, ok := searchItems(n.items, key); ok {
		return n.items[at].row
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
	root := &treeNode{owner: t.owner, leaf: true}
	if t.root != nil {
		root = t.root.mutableFor(t.owner)
	}
	previous = root.set(key, row)
	if len(root.items) > maxNodeItems {
		root = &treeNode{owner: t.owner, items: []item{{row: root}}}
		root.split(0, key)
	}
	for !root.leaf && len(root.items) == 1 {
		root = root.items[0].row.(*treeNode)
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
	return &treeNode{owner: o, leaf: n.leaf, items: append(make([]item, 0, len(n.items)+1), n.items...)}
}

// set does the work of tree.set in a node that may be changed in place.
func (n *treeNode) set(key []byte, row any) (previous any) {
	if n.leaf {
		at, ok := searchItems(n.items, key)
		if !ok {
			n.items = slices.Insert(n.items, at, item{string(key), row})
			return nil
		}
		previous = n.items[at].row
		if n.items[at].row = row; row == nil {
			n.items = slices.Delete(n.items, at, at+1)
		}
		return previous
	}
	at := n.childIndex(key)
	child := n.items[at].row.(*treeNode).mutableFor(n.owner)
	n.items[at].row = child
	previous = child.set(key, row)
	switch {
	case len(child.items) > maxNodeItems:
		n.split(at, key)
	case len(child.items) == 0:
		n.items = slices.Delete(n.items, at, at+1)
	case row == nil && len(child.items) < minNodeItems && len(n.items) > 1:
		n.merge(min(at, len(n.items)-2))
	}
	return previous
}

// split divides a child that has become too large by the insertion of a key. If the key is the last in the child, the
// left half keeps all other items: ids come in rising order, so a split in the middle would leave the left node half
// empty for ever.
func (n *treeNode) split(at int, key []byte) {
	left := n.items[at].row.(*treeNode)
	cut := len(left.items) / 2
	if last := len(left.items) - 1; left.items[last].key <= string(key) {
		cut = last
	}
	right := &treeNode{owner: n.owner, leaf: left.leaf, items: slices.Clone(left.items[cut:])}
	left.items = slices.Clone(left.items[:cut])
	n.items = slices.Insert(n.items, at+1, item{right.items[0].key, right})
}

// merge replaces two neighbouring children by one, unless that would be nearly full.
func (n *treeNode) merge(at int) {
	left, right := n.items[at].row.(*treeNode), n.items[at+1].row.(*treeNode)
	if len(left.items)+len(right.items) > maxNodeItems-minNodeItems {
		return
	}
	both := slices.Concat(left.items, right.items)
	if !left.leaf {
		both[len(left.items)].key = n.items[at+1].key
	}
	n.items[at].row = &treeNode{owner: n.owner, leaf: left.leaf, items: both}
	n.items = slices.Delete(n.items, at+1, at+2)
}

// ascend passes the rows from a key on to yield, until yield returns false. It returns false then.
func (n *treeNode) ascend(from []byte, yield func(item) bool) bool {
	if n == nil {
		return true
	}
	if n.leaf {
		at, _ := searchItems(n.items, from)
		for _, x := range n.items[at:] {
			if !yield(x) {
				return false
			}
		}
		return true
	}
	for _, x := range n.items[n.childIndex(from):] {
		if !x.row.(*treeNode).ascend(from, yield) {
			return false
		}
		from = nil
	}
	return true
}

// descend passes all rows to yield, the last first, until yield returns false.
func (n *treeNode) descend(yield func(item) bool) bool {
	if n == nil {
		return true
	}
	for _, x := range slices.Backward(n.items) {
		if n.leaf && !yield(x) || !n.leaf && !x.row.(*treeNode).descend(yield) {
			return false
		}
	}
	return true
}
