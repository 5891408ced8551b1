package memdb

import (
	"iter"
	"reflect"
	"sync/atomic"
)

// Table describes a table with rows of type *T. A row must not be modified once it has been written, because readers
// use it without locking. Write a modified copy instead.
//
// Go compiles every method for every row type. To keep the binary small, queries that only a few tables need are
// functions, not methods.
type Table[T any] struct {
	Name    string
	Indexes []Index[T] // the first is the primary key, named "id"

	// IsCold reports whether a row is rarely read, so that it can be compressed in memory (see packing.go). If IsCold
	// is nil, no rows are compressed.
	IsCold func(*T) bool

	primary       int                           // position of the primary index in Txn.trees
	latestDecoded atomic.Pointer[decodedRow[T]] // cache for loadCold
}

// Index sorts a table's rows by a unique key. Rows for which Key returns nil are left out.
type Index[T any] struct {
	Name string
	Key  func(*T) []byte
}

// NewTable returns a table with a primary key and no other index.
func NewTable[T any](name string, id func(*T) []byte) *Table[T] {
	return &Table[T]{Name: name, Indexes: []Index[T]{{"id", id}}}
}

// Reader provides a version of all tables. It's implemented by Txn and by types that wrap one.
type Reader interface{ Tables() *Txn }

// Writer writes rows to tables. It's implemented by Txn, and by wrappers that do extra work on each write. Both methods
// return the row that was there before, if any.
type Writer interface {
	PutRow(to AnyTable, row any) (previous any)
	DeleteRow(from AnyTable, row any) (previous any)
}

// ReadWriter is both a Reader and a Writer.
type ReadWriter interface {
	Reader
	Writer
}

// AnyTable is a Table of any row type. A type that embeds a *Table can override the exported methods, in order to store
// rows differently in memory than in snapshots.
type AnyTable interface {
	TableName() string
	RowType() reflect.Type
	Rows(*Txn) iter.Seq[any]
	RowCount(*Txn) uint64
	EncodeRows(*Txn) iter.Seq2[[]byte, error]
	DecodeRow(to ReadWriter, row []byte) error

	// The remaining methods give Schema and Txn access to a Table's indexes and cold rows.
	assignTrees(first int) (trees int)
	treeRange() (first, trees int)
	indexKey(index int, row any) []byte
	toStored(row any) (stored any, cold bool)
	loadAny(stored any) any
	pack(latest *Txn, stored any, c *compressor)
}

// Get returns the row with exactly this key, or nil if there is none.
func (t *Table[T]) Get(from Reader, index string, key ...any) *T {
	return t.load(from.Tables().get(t.tree(index), key))
}

// Scan returns the rows whose key starts with prefix, in index order. The caller can write to the table during a scan,
// but the scan won't see those writes.
func (t *Table[T]) Scan(from Reader, index string, prefix ...any) iter.Seq[*T] {
	r := withPrefix(Key(prefix...))
	return t.loadAll(from.Tables().scan(t.tree(index), r, nil))
}

// ScanFrom returns the rows whose key is greater than or equal to key, in index order.
func (t *Table[T]) ScanFrom(from Reader, index string, key ...any) iter.Seq[*T] {
	r := keyRange{from: Key(key...)}
	return t.loadAll(from.Tables().scan(t.tree(index), r, nil))
}

// Last returns the row with the highest ID, or nil if the table is empty.
func (t *Table[T]) Last(from Reader) *T { return First(t.ScanBackward(from, "id")) }

// Put writes a row, replacing any row with the same ID.
func (t *Table[T]) Put(to Writer, row *T) { to.PutRow(t, row) }

// Delete removes the row with the same ID as row, if there is one.
func (t *Table[T]) Delete(from Writer, row *T) { from.DeleteRow(t, row) }

// DeleteAll removes the rows whose key starts with prefix.
func (t *Table[T]) DeleteAll(from ReadWriter, index string, prefix ...any) {
	for row := range t.Scan(from, index, prefix...) {
		t.Delete(from, row)
	}
}

// TableName implements AnyTable.
func (t *Table[T]) TableName() string { return t.Name }

// RowType returns the type of the rows that EncodeRows encodes.
func (t *Table[T]) RowType() reflect.Type { return reflect.TypeFor[T]() }

// RowCount returns the number of rows that EncodeRows yields.
func (t *Table[T]) RowCount(txn *Txn) uint64 {
	return uint64(t.Count(txn, "id")) // #nosec G115 -- not negative
}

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

// EncodeRows returns the rows as they're encoded in a snapshot.
func (t *Table[T]) EncodeRows(txn *Txn) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for stored := range txn.scan(t.primary, keyRange{}, nil) {
			if !yield(t.encode(stored)) {
				return
			}
		}
	}
}

// DecodeRow decodes a row from a snapshot and writes it to the table.
func (t *Table[T]) DecodeRow(to ReadWriter, row []byte) error {
	v := new(T)
	if err := Unmarshal(row, v); err != nil {
		return err
	}
	t.Put(to, v)
	return nil
}

// assignTrees gives the table's indexes consecutive positions in Txn.trees, and returns how many it needs.
func (t *Table[T]) assignTrees(first int) (trees int) {
	t.primary = first
	return len(t.Indexes)
}

// treeRange returns the position of the table's first index in Txn.trees, and the number of indexes.
func (t *Table[T]) treeRange() (first, trees int) { return t.primary, len(t.Indexes) }

func (t *Table[T]) indexKey(index int, row any) []byte { return t.Indexes[index].Key(row.(*T)) }

// tree returns the position of the named index in Txn.trees.
func (t *Table[T]) tree(index string) int {
	for i := range t.Indexes {
		if t.Indexes[i].Name == index {
			return t.primary + i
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

// First returns the first row, or nil if there is none.
func First[T any](rows iter.Seq[*T]) *T {
	for row := range rows {
		return row
	}
	return nil
}

// Filter returns the rows that satisfy match.
func Filter[T any](rows iter.Seq[*T], match func(*T) bool) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for row := range rows {
			if match(row) && !yield(row) {
				return
			}
		}
	}
}

// Count returns the number of rows that satisfy match.
func Count[T any](rows iter.Seq[*T], match func(*T) bool) (n int) {
	for row := range rows {
		if match(row) {
			n++
		}
	}
	return n
}

// loadAll converts a sequence of rows from their stored form, which may be compressed, to *T.
func (t *Table[T]) loadAll(rows iter.Seq[any]) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for stored := range rows {
			if !yield(t.load(stored)) {
				return
			}
		}
	}
}
