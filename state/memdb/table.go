package memdb

import (
	"iter"
	"sync/atomic"
)

// Table describes a table with rows of type *T. A row is never changed after it was
// written, since readers use it without a lock: write a changed copy instead.
//
// Go compiles every method for every row type, so queries that only a few tables need are functions.
type Table[T any] struct {
	Name    string
	Indexes []Index[T] // the first is the primary key, named "id"
	// IsCold reports whether a row is rarely read, so that it may be packed; see packing.go. nil: no row is.
	IsCold func(*T) bool
	first  int // number of the first index among the trees of the schema

	latestDecoded atomic.Pointer[decodedRow[T]]
}

// Index sorts the rows of a table by a unique key. Rows whose key is nil aren't in it.
type Index[T any] struct {
	Name string
	Key  func(*T) []byte
}

// NewTable returns a table with a primary key and no other index.
func NewTable[T any](name string, id func(*T) []byte) *Table[T] {
	return &Table[T]{Name: name, Indexes: []Index[T]{{"id", id}}}
}

// Reader is a version of all tables, or a wrapper of such a version.
type Reader interface{ Tables() *Txn }

// Writer writes rows to tables: a Txn, or a wrapper of a Txn that does more with each write. Both methods return the
// row that was there before.
type Writer interface {
	PutRow(to AnyTable, row any) (previous any)
	DeleteRow(from AnyTable, row any) (previous any)
}

// ReadWriter is a Txn, or a wrapper of a Txn.
type ReadWriter interface {
	Reader
	Writer
}

// AnyTable is a Table of any row type. A type that embeds a *Table may replace the exported
// methods, to store rows in another form than snapshot files have.
type AnyTable interface {
	TableName() string
	Rows(*Txn) iter.Seq[any]
	RowCount(*Txn) uint64
	EncodeRows(*Txn) iter.Seq2[[]byte, error]
	DecodeRow(to ReadWriter, row []byte) error

	assignTrees(first int) (trees int)
	treeRange() (first, trees int)
	indexKey(index int, row any) []byte
	toStored(row any) (stored any, cold bool)
	loadAny(stored any) any
	pack(latest *Txn, stored any, with *compressor)
}

// Get returns the row with exactly this key, nil when there is none.
func (t *Table[T]) Get(from Reader, index string, key ...any) *T {
	return t.load(from.Tables().get(t.tree(index), key))
}

// Scan returns the rows whose key begins with these parts, in the order of the index. The caller may
// write to the table during a scan, which doesn't see these writes.
func (t *Table[T]) Scan(from Reader, index string, prefix ...any) iter.Seq[*T] {
	return t.loadAll(from.Tables().scan(t.tree(index), withPrefix(Key(prefix...)), nil))
}

// ScanFrom returns the rows from a key on, in the order of the index.
func (t *Table[T]) ScanFrom(from Reader, index string, key ...any) iter.Seq[*T] {
	return t.loadAll(from.Tables().scan(t.tree(index), keyRange{from: Key(key...)}, nil))
}

// Last returns the row with the highest id, nil when the table is empty.
func (t *Table[T]) Last(from Reader) *T { return First(t.ScanBackward(from, "id")) }

// Put writes a row in the place of the one with the same id.
func (t *Table[T]) Put(to Writer, row *T) { to.PutRow(t, row) }

// Delete removes the row with the same id, if there is one.
func (t *Table[T]) Delete(from Writer, row *T) { from.DeleteRow(t, row) }

// DeleteAll removes the rows whose key begins with these parts.
func (t *Table[T]) DeleteAll(from ReadWriter, index string, prefix ...any) {
	for row := range t.Scan(from, index, prefix...) {
		t.Delete(from, row)
	}
}

func (t *Table[T]) TableName() string { return t.Name }

// RowCount counts the rows that EncodeRows returns.
func (t *Table[T]) RowCount(txn *Txn) uint64 { return uint64(t.Count(txn, "id")) } // #nosec G115 -- not negative

// Rows returns all rows.
func (t *Table[T]) Rows(txn *Txn) iter.Seq[any] {
	return func(yield func(any) bool) {
		for row := range t.Scan(txn, "id") {
			if !yield(row) {
				return
			}
		}
	}
}

// EncodeRows returns the rows as a snapshot file has them.
func (t *Table[T]) EncodeRows(txn *Txn) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for stored := range txn.scan(t.first, keyRange{}, nil) {
			if !yield(t.encode(stored)) {
				return
			}
		}
	}
}

// DecodeRow writes a row from a snapshot file to the table.
func (t *Table[T]) DecodeRow(to ReadWriter, row []byte) error {
	v := new(T)
	if err := Unmarshal(row, v); err != nil {
		return err
	}
	t.Put(to, v)
	return nil
}

func (t *Table[T]) assignTrees(first int) (trees int) {
	t.first = first
	return len(t.Indexes)
}

func (t *Table[T]) treeRange() (first, trees int) { return t.first, len(t.Indexes) }

func (t *Table[T]) indexKey(index int, row any) []byte { return t.Indexes[index].Key(row.(*T)) }

func (t *Table[T]) tree(index string) int {
	for i := range t.Indexes {
		if t.Indexes[i].Name == index {
			return t.first + i
		}
	}
	panic("memdb: table " + t.Name + " has no index " + index)
}

// EncodeAll encodes rows one by one.
func EncodeAll[T any](rows iter.Seq[*T]) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for row := range rows {
			if !yield(Marshal(row)) {
				return
			}
		}
	}
}

// First returns the first row, nil when there is none.
func First[T any](rows iter.Seq[*T]) *T {
	for row := range rows {
		return row
	}
	return nil
}

// Filter returns the rows for which a condition is true.
func Filter[T any](rows iter.Seq[*T], is func(*T) bool) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for row := range rows {
			if is(row) && !yield(row) {
				return
			}
		}
	}
}

// Count returns for how many rows a condition is true.
func Count[T any](rows iter.Seq[*T], is func(*T) bool) (n int) {
	for row := range rows {
		if is(row) {
			n++
		}
	}
	return n
}

func (t *Table[T]) loadAll(rows iter.Seq[any]) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for stored := range rows {
			if !yield(t.load(stored)) {
				return
			}
		}
	}
}
