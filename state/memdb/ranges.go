package memdb

import (
	"bytes"
	"iter"
)

// The functions in this file answer questions about many rows without reading all of them. Each index is a B+ tree
// (tree.go) whose keys are sequences of parts, such as strings and numbers (see Key).

// withPrefix returns the range of keys that start with prefix.
func withPrefix(prefix []byte) keyRange {
	// The range ends at the prefix with its last byte incremented, after dropping any trailing 0xff bytes.
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < 0xff {
			until := bytes.Clone(prefix[:i+1])
			until[i]++
			return keyRange{from: prefix, until: until}
		}
	}
	return keyRange{from: prefix} // the prefix is empty or all 0xff, so there's no upper bound
}

// backward returns the same range in descending order.
func (r keyRange) backward() keyRange {
	r.descending = true
	return r
}

// ScanBackward is like Scan, but returns the rows in descending order.
func (t *Table[T]) ScanBackward(from Reader, index string, prefix ...any) iter.Seq[*T] {
	r := withPrefix(Key(prefix...)).backward()
	return t.loadAll(from.Tables().scan(t.tree(index), r, nil))
}

// ScanBelow returns the rows whose key is less than key, in descending order.
func ScanBelow[T any](t *Table[T], from Reader, index string, key ...any) iter.Seq[*T] {
	r := keyRange{until: Key(key...)}.backward()
	return t.loadAll(from.Tables().scan(t.tree(index), r, nil))
}

// Search is like ScanBackward, but returns only the rows in which the key part after prefix contains text. Rows that
// don't match aren't loaded, because the search looks only at their keys.
func Search[T any](t *Table[T], from Reader, index, text string, prefix ...any) iter.Seq[*T] {
	r := withPrefix(Key(prefix...)).backward()

	var key []byte // reused for every row
	matches := func(keys keyList, at int) bool {
		key = keys.appendKey(key[:0], at)
		part, _, _ := bytes.Cut(key[len(r.from):], []byte{0}) // strings end with a zero byte
		return bytes.Contains(part, []byte(text))
	}
	return t.loadAll(from.Tables().scan(t.tree(index), r, matches))
}

// ScanByID returns the rows in an index whose ID satisfies wanted. Other rows aren't loaded, because the ID is taken
// from the key. The index's keys must end with two strings, the second of which is the ID.
func ScanByID[T any](t *Table[T], from Reader, index string, wanted func(id string) bool) iter.Seq[*T] {
	var key []byte // reused for every row
	matches := func(keys keyList, at int) bool {
		key = keys.appendKey(key[:0], at)

		// Each string ends with a zero byte, so the ID lies between the last two zero bytes.
		end := len(key) - 1
		start := bytes.LastIndexByte(key[:end], 0) + 1
		return wanted(string(key[start:end]))
	}
	return t.loadAll(from.Tables().scan(t.tree(index), keyRange{}, matches))
}

// Count returns the number of rows whose key starts with prefix. It counts a whole leaf, or about 32 rows, at a time.
func (t *Table[T]) Count(from Reader, index string, prefix ...any) (rows int) {
	root := from.Tables().trees[t.tree(index)].root
	r := withPrefix(Key(prefix...))
	root.visitLeaves(r, func(_ *treeNode, first, end int) bool {
		rows += end - first
		return true
	})
	return rows
}

// ScanHeads divides the rows whose key starts with prefix into groups, and returns the first n rows of each group. The
// group function returns the key prefix (see Key) that a row shares with the rest of its group.
//
// The boolean that comes with each row marks a truncated group. It's true for a group's nth row if more rows follow.
func ScanHeads[T any](
	t *Table[T],
	from Reader,
	index string,
	n int,
	group func(*T) []byte,
	prefix ...any,
) iter.Seq2[*T, bool] {
	return func(yield func(*T, bool) bool) {
		txn := from.Tables()
		tree := t.tree(index)
		rest := withPrefix(Key(prefix...))
		for rest.from != nil { // nil once a group reaches the end of the key space
			first := First(t.loadAll(txn.scan(tree, rest, nil)))
			if first == nil {
				return
			}

			// Collect the first n rows of this group, and find out whether it has more.
			members := withPrefix(group(first))
			var heads []any
			truncated := false
			for stored := range txn.scan(tree, members, nil) {
				if len(heads) == n {
					truncated = true
					break
				}
				heads = append(heads, stored)
			}

			for i, stored := range heads {
				if !yield(t.load(stored), truncated && i == n-1) {
					return
				}
			}
			rest.from = members.until // skip to the next group
		}
	}
}

// WrittenSince returns the rows that were added or replaced since an earlier committed version, in order of ID. It
// skips the parts of the table that both versions share. Deleted rows aren't reported.
func WrittenSince[T any](t *Table[T], from, earlier Reader) iter.Seq[*T] {
	return t.loadAll(func(yield func(any) bool) {
		root := from.Tables().trees[t.primary].root
		root.visitMissing(&earlier.Tables().trees[t.primary], yield)
	})
}

// visitMissing calls visit for each row under n that isn't in the tree other. If visit returns false, visitMissing
// stops and returns false.
func (n *treeNode) visitMissing(other *tree, visit func(any) bool) bool {
	if n == nil || other.hasNode(n) {
		return true
	}

	if !n.leaf {
		for i := range n.items {
			if !n.child(i).visitMissing(other, visit) {
				return false
			}
		}
		return true
	}

	for i, row := range n.items {
		key := n.keys.appendKey(nil, i)
		if other.get(key) == row {
			continue
		}

		readRows.Load().add() // for tests; see CountReads
		if !visit(row) {
			return false
		}
	}
	return true
}

// hasNode reports whether target, a node from another version of the tree, is also part of t.
func (t *tree) hasNode(target *treeNode) bool {
	// If target is part of t, a search for target's lowest key passes through it.
	leaf := target
	for !leaf.leaf {
		leaf = leaf.child(0)
	}
	key := leaf.keys.appendKey(nil, 0)

	n := t.root
	for n != nil && n != target && !n.leaf {
		n = n.child(n.childIndex(key))
	}
	return n == target
}
