package memdb

import (
	"bytes"
	"iter"
)

// The functions in this file answer questions about many rows without reading all of them.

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
	return keyRange{from: prefix}
}

func (r keyRange) backward() keyRange { return keyRange{r.from, r.until, true} }

// ScanBackward returns the rows whose key begins with these parts, the last first.
func (t *Table[T]) ScanBackward(from Reader, index string, prefix ...any) iter.Seq[*T] {
	return t.loadAll(from.Tables().scan(t.tree(index), withPrefix(Key(prefix...)).backward(), nil))
}

// ScanBelow returns the rows below a key, the last first.
func ScanBelow[T any](t *Table[T], from Reader, index string, key ...any) iter.Seq[*T] {
	return t.loadAll(from.Tables().scan(t.tree(index), keyRange{until: Key(key...)}.backward(), nil))
}

// Search is ScanBackward for the rows whose next part of the key contains a text. It reads only the keys of the other rows.
func Search[T any](t *Table[T], from Reader, index, text string, prefix ...any) iter.Seq[*T] {
	r := withPrefix(Key(prefix...)).backward()

	var key []byte
	return t.loadAll(from.Tables().scan(t.tree(index), r, func(keys keyList, at int) bool {
		key = keys.appendKey(key[:0], at)
		part, _, _ := bytes.Cut(key[len(r.from):], []byte{0}) // strings end with a zero byte
		return bytes.Contains(part, []byte(text))
	}))
}

// ScanByID returns the rows in an index whose ID satisfies wanted. For all other rows, it reads just the key. The
// index's keys must end with two strings, the second of which is the ID.
func ScanByID[T any](t *Table[T], from Reader, index string, isWanted func(id string) bool) iter.Seq[*T] {
	var key []byte
	return t.loadAll(from.Tables().scan(t.tree(index), keyRange{}, func(keys keyList, at int) bool {
		key = keys.appendKey(key[:0], at)
		id := key[:len(key)-1] // a zero byte ends each text
		return isWanted(string(id[bytes.LastIndexByte(id, 0)+1:]))
	}))
}

// Count returns the number of rows whose key starts with prefix. It counts a whole leaf, or about 32 rows, at a time.
func (t *Table[T]) Count(from Reader, index string, prefix ...any) (rows int) {
	from.Tables().trees[t.tree(index)].root.visitLeaves(withPrefix(Key(prefix...)), func(_ *treeNode, first, end int) bool {
		rows += end - first
		return true
	})
	return rows
}

// ScanHeads divides the rows whose key starts with prefix into groups, and returns the first n rows of each. group
// returns the key prefix (see Key) that a row shares with the rest of its group. If a group has more than n rows, the
// last one that's returned comes with true.
func ScanHeads[T any](t *Table[T], from Reader, index string, n int, group func(*T) []byte, prefix ...any) iter.Seq2[*T, bool] {
	return func(yield func(*T, bool) bool) {
		txn := from.Tables()
		at := t.tree(index)
		for rest := withPrefix(Key(prefix...)); rest.from != nil; {
			first := First(t.loadAll(txn.scan(at, rest, nil)))
			if first == nil {
				return
			}

			// Collect the start of first's group, and find out whether there's more.
			members := withPrefix(group(first))
			heads := []any(nil)
			for stored := range txn.scan(at, members, nil) {
				if heads = append(heads, stored); len(heads) > n {
					break
				}
			}

			for i, stored := range heads[:min(n, len(heads))] {
				if !yield(t.load(stored), i == n-1 && len(heads) > n) {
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
		from.Tables().trees[t.first].root.visitMissing(&earlier.Tables().trees[t.first], yield)
	})
}

// visitMissing calls visit for each row under n that isn't in other. If visit returns false, visitMissing stops and
// returns false.
func (n *treeNode) visitMissing(other *tree, visit func(any) bool) bool {
	if n == nil || other.hasNode(n) {
		return true
	}

	for i, item := range n.items {
		if !n.leaf {
			if !n.child(i).visitMissing(other, visit) {
				return false
			}
		} else if other.get(n.keys.appendKey(nil, i)) != item {
			if readRows.Load().add(); !visit(item) {
				return false
			}
		}
	}
	return true
}

// hasNode reports whether target, a node from another version of the tree, is also part of t.
func (t *tree) hasNode(shared *treeNode) bool {
	leaf := shared
	for !leaf.leaf {
		leaf = leaf.child(0)
	}
	n := t.root
	key := leaf.keys.appendKey(nil, 0)
	for n != nil && n != shared && !n.leaf {
		n = n.child(n.childIndex(key))
	}
	return n == shared
}
