package memdb

import (
	"bytes"
	"iter"
	"slices"
)

// Txn is one version of all tables. Until it's committed, only one goroutine can use it. After that it's read-only, and
// safe for concurrent use.
type Txn struct {
	trees []tree       // every index of every table
	undo  []undoRecord // the writes since the last DiscardUndo, for RollbackTo

	// Rarely read (cold) rows are eventually compressed. See packing.go.
	coldRows []writtenRow // cold rows that haven't been handed to the packer yet
	packer   *packer
}

// undoRecord remembers the row that a write to an index replaced.
type undoRecord struct {
	tree     int // position in Txn.trees
	key      []byte
	previous any // nil if there was no row
}

// Fork returns a writable copy of a committed version. The copy doesn't have to be committed.
func (t *Txn) Fork() *Txn { return &Txn{trees: slices.Clone(t.trees), packer: t.packer} }

// Tables implements Reader.
func (t *Txn) Tables() *Txn { return t }

// PutRow writes a row, and returns the row with the same ID that it replaced, or nil if there was none.
func (t *Txn) PutRow(to AnyTable, row any) (previous any) {
	stored, cold := to.toStored(row)
	if cold {
		t.coldRows = append(t.coldRows, writtenRow{to, stored})
	}

	primary, _ := to.treeRange()
	replaced := t.set(primary, to.indexKey(0, row), stored)
	previous = to.loadAny(replaced)
	t.updateIndexes(to, previous, row, stored)
	return previous
}

// DeleteRow removes the row with the same ID as row and returns it, or returns nil if there was none.
func (t *Txn) DeleteRow(from AnyTable, row any) (previous any) {
	primary, _ := from.treeRange()
	removed := t.set(primary, from.indexKey(0, row), nil)
	previous = from.loadAny(removed)
	if previous != nil {
		t.updateIndexes(from, previous, nil, nil)
	}
	return previous
}

// Savepoint returns the current position in the undo log, for use with RollbackTo.
func (t *Txn) Savepoint() int { return len(t.undo) }

// RollbackTo undoes all writes since a savepoint. Savepoint 0 is the start of the transaction, or the last call to
// DiscardUndo.
func (t *Txn) RollbackTo(savepoint int) {
	for _, u := range slices.Backward(t.undo[savepoint:]) {
		t.trees[u.tree].set(u.key, u.previous)
	}
	clear(t.undo[savepoint:])
	t.undo = t.undo[:savepoint]
}

// DiscardUndo makes all writes so far final, so that they can no longer be rolled back.
func (t *Txn) DiscardUndo() {
	clear(t.undo) // otherwise the log would keep deleted rows in memory
	t.undo = t.undo[:0]
}

// updateIndexes updates a table's secondary indexes after previous was replaced by row. Either one can be nil. stored
// is what the indexes hold for row: either row itself or, if it's cold, a wrapper.
func (t *Txn) updateIndexes(table AnyTable, previous, row, stored any) {
	first, count := table.treeRange()
	for i := 1; i < count; i++ { // index 0 is the primary one
		var oldKey, newKey []byte
		if previous != nil {
			oldKey = table.indexKey(i, previous)
		}
		if row != nil {
			newKey = table.indexKey(i, row)
		}

		if oldKey != nil && !bytes.Equal(oldKey, newKey) {
			t.set(first+i, oldKey, nil)
		}
		if newKey != nil {
			t.set(first+i, newKey, stored)
		}
	}
}

// set writes to one index, and records the write in the undo log. A nil row deletes the key.
func (t *Txn) set(tree int, key []byte, row any) (previous any) {
	previous = t.trees[tree].set(key, row)
	t.undo = append(t.undo, undoRecord{tree, key, previous})
	return previous
}

// get returns the stored row with the given key parts in one index, or nil if there is none.
func (t *Txn) get(tree int, key []any) any {
	var onStack [keySize]byte
	readRows.Load().add() // for tests; see CountReads
	return t.trees[tree].get(appendKey(onStack[:0], key))
}

// scan returns the stored rows of one index that are in r. If wanted isn't nil, it filters the rows by their keys. The
// scan doesn't see rows that are written while it's running.
func (t *Txn) scan(tree int, r keyRange, wanted func(keys keyList, at int) bool) iter.Seq[any] {
	return func(yield func(any) bool) {
		root, release := t.pinTree(tree)
		defer release()

		counter := readRows.Load() // for tests; see CountReads
		counter.add()              // seeking to the first row counts as a read
		root.visitLeaves(r, func(leaf *treeNode, first, end int) bool {
			for i := first; i < end; i++ {
				at := r.position(i, first, end)
				if wanted != nil && !wanted(leaf.keys, at) {
					continue
				}

				counter.add()
				if !yield(leaf.items[at]) {
					return false
				}
			}
			return true
		})
	}
}

// pinTree returns a tree's root, and forces writes to copy the tree's nodes until release is called, so that a scan
// sees a single version.
func (t *Txn) pinTree(tree int) (root *treeNode, release func()) {
	pinned := &t.trees[tree]
	owner := pinned.owner
	if owner == nil {
		return pinned.root, func() {} // writes already copy every node
	}

	// A write modifies a node in place only if the node and the tree have the same owner token. Clearing the tree's
	// token therefore makes writes copy. release restores it, unless a write has given the tree a new one by then.
	pinned.owner = nil
	return pinned.root, func() {
		if pinned.owner == nil {
			pinned.owner = owner
		}
	}
}

// SameRows reports whether all of a table's indexes contain the same rows in versions a and b. Indexes that the two
// versions share aren't compared.
func (s *Schema) SameRows(a, b *Txn, table string) bool {
	first, trees := s.byName[table].treeRange()
	for at := first; at < first+trees; at++ {
		rootA := a.trees[at].root
		rootB := b.trees[at].root
		if rootA != rootB && !slices.Equal(rootA.all(), rootB.all()) {
			return false
		}
	}
	return true
}

// all returns all stored rows under n.
func (n *treeNode) all() (rows []any) {
	n.visitLeaves(keyRange{}, func(leaf *treeNode, _, _ int) bool {
		rows = append(rows, leaf.items...)
		return true
	})
	return rows
}
