package memdb

import (
	"bytes"
	"iter"
	"slices"
)

// Txn is a version of all tables. After its commit, a version is read-only, and any number of
// goroutines may read the tables. Before, only one goroutine may use them.
type Txn struct {
	trees []tree
	undo  []undoRecord // how to roll back the writes since the last DiscardUndo

	coldRows []writtenRow // that the packer doesn't have yet
	packer   *packer
}

// undoRecord is the row that a write to an index replaced.
type undoRecord struct {
	tree     int
	key      []byte
	previous any // nil: there was no row
}

// Fork returns a copy of a committed version that can be written, and that need not be
// committed.
func (t *Txn) Fork() *Txn { return &Txn{trees: slices.Clone(t.trees), packer: t.packer} }

// Tables makes a Txn a Reader.
func (t *Txn) Tables() *Txn { return t }

// PutRow writes a row in the place of the one with the same id, which it returns.
func (t *Txn) PutRow(to AnyTable, row any) (previous any) {
	first, _ := to.treeRange()
	stored, cold := to.toStored(row)
	if cold {
		t.coldRows = append(t.coldRows, writtenRow{to, stored})
	}
	previous = to.loadAny(t.set(first, to.indexKey(0, row), stored))
	t.updateIndexes(to, previous, row, stored)
	return previous
}

// DeleteRow removes the row with the same id and returns it; nil: there was none.
func (t *Txn) DeleteRow(from AnyTable, row any) (previous any) {
	first, _ := from.treeRange()
	if previous = from.loadAny(t.set(first, from.indexKey(0, row), nil)); previous != nil {
		t.updateIndexes(from, previous, nil, nil)
	}
	return previous
}

// Savepoint is a position in the undo log, for RollbackTo.
func (t *Txn) Savepoint() int { return len(t.undo) }

// RollbackTo undoes all writes since a savepoint. The savepoint 0 is the start of the
// transaction, or the latest DiscardUndo.
func (t *Txn) RollbackTo(savepoint int) {
	for _, u := range slices.Backward(t.undo[savepoint:]) {
		t.trees[u.tree].set(u.key, u.previous)
	}
	clear(t.undo[savepoint:])
	t.undo = t.undo[:savepoint]
}

// DiscardUndo makes all writes so far final: they can't be rolled back any more.
func (t *Txn) DiscardUndo() {
	clear(t.undo) // the log would keep deleted rows in memory
	t.undo = t.undo[:0]
}

// updateIndexes changes the indexes of a table, except the first (the index by id), after a row was replaced.
func (t *Txn) updateIndexes(of AnyTable, previous, row, stored any) {
	first, trees := of.treeRange()
	for i := 1; i < trees; i++ {
		var oldKey, newKey []byte
		if previous != nil {
			oldKey = of.indexKey(i, previous)
		}
		if row != nil {
			newKey = of.indexKey(i, row)
		}
		if oldKey != nil && !bytes.Equal(oldKey, newKey) {
			t.set(first+i, oldKey, nil)
		}

		if newKey != nil {
			t.set(first+i, newKey, stored)
		}
	}
}

func (t *Txn) set(tree int, key []byte, row any) (previous any) {
	previous = t.trees[tree].set(key, row)
	t.undo = append(t.undo, undoRecord{tree, key, previous})
	return previous
}

func (t *Txn) get(at int, key []any) any {
	var onStack [keySize]byte
	readRows.Load().add()
	return t.trees[at].get(appendKey(onStack[:0], key))
}

// scan returns the rows of a tree in a range. isWanted selects among them by their keys, and may be nil. The scan doesn't
// see rows that are written during the scan.
func (t *Txn) scan(at int, r keyRange, isWanted func(keys keyList, at int) bool) iter.Seq[any] {
	return func(yield func(any) bool) {
		root, release := t.pinTree(at)
		defer release()

		counter := readRows.Load()
		counter.add() // the search for the first row
		root.visitLeaves(r, func(leaf *treeNode, first, end int) bool {
			for i := first; i < end; i++ {
				if at := r.position(i, first, end); isWanted == nil || isWanted(leaf.keys, at) {
					if counter.add(); !yield(leaf.items[at]) {
						return false
					}
				}
			}
			return true
		})
	}
}

// pinTree makes writes copy the nodes of a tree until release, so that a scan sees one version. A write changes a node in
// place only if the node has the same owner as the tree, so pinTree clears the owner of the tree.
func (t *Txn) pinTree(at int) (root *treeNode, release func()) {
	pinned := &t.trees[at]
	owner := pinned.owner
	if owner == nil {
		return pinned.root, func() {}
	}
	pinned.owner = nil
	return pinned.root, func() {
		if pinned.owner == nil {
			pinned.owner = owner
		}
	}
}

// SameRows reports whether all indexes of a table have the same rows in two versions. Parts
// that the versions share aren't compared.
func (s *Schema) SameRows(a, b *Txn, table string) bool {
	first, trees := s.byName[table].treeRange()
	for at := first; at < first+trees; at++ {
		if a.trees[at].root != b.trees[at].root && !slices.Equal(a.trees[at].root.all(), b.trees[at].root.all()) {
			return false
		}
	}
	return true
}

func (n *treeNode) all() (rows []any) {
	n.visitLeaves(keyRange{}, func(leaf *treeNode, _, _ int) bool { rows = append(rows, leaf.items...); return true })
	return rows
}
