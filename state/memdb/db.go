// Package memdb is a copy-on-write in-memory database with snapshots and multiple indexes per table. Readers hold an
// immutable version of all tables, and never lock or block. There's one writer at a time.
//
// The package is agnostic about row types. The same writes in the same order produce byte-identical snapshots.
package memdb

import (
	"context"
	"reflect"
	"slices"
	"sync/atomic"
)

// DB is a database. It holds the latest version of all tables, and lets goroutines wait for changes.
type DB struct {
	schema    *Schema
	current   atomic.Pointer[Txn]
	closed    chan struct{}
	changed   []signal     // indexed like Txn.trees; a table uses the entry for its primary index
	spareUndo []undoRecord // buffer that the next transaction reuses for its undo log
}

// signal holds a channel that's closed by the next commit that changes a table. It's nil while nobody is waiting.
type signal struct{ atomic.Pointer[chan struct{}] }

// maxSpareUndo is the capacity of the largest undo log that's kept for reuse. It's enough even for a large transaction,
// such as one that places many runs at once.
const maxSpareUndo = 1 << 15

// Read returns the latest committed version of all tables.
func (db *DB) Read() *Txn { return db.current.Load() }

// Begin starts a transaction. Readers don't see its writes until it's committed.
func (db *DB) Begin() *Txn {
	t := db.current.Load().Fork()
	t.undo = db.spareUndo
	db.spareUndo = nil
	return t
}

// Commit makes a transaction's writes visible to readers, and wakes the goroutines that are waiting for the changed
// tables. The transaction is read-only afterward.
func (db *DB) Commit(t *Txn) {
	// Freeze the trees, so that later writes copy their nodes.
	for i := range t.trees {
		t.trees[i].owner = nil
	}
	t.packOldRows() // compress rarely read rows; see packing.go

	// Keep the undo log's memory for the next transaction.
	t.DiscardUndo()
	if cap(t.undo) <= maxSpareUndo {
		db.spareUndo = t.undo
	}
	t.undo = nil

	// Publish the new version, and then wake the waiters.
	before := db.current.Swap(t)
	for i := range db.changed {
		if t.trees[i].root == before.trees[i].root {
			continue
		}
		if waiting := db.changed[i].Swap(nil); waiting != nil {
			close(*waiting)
		}
	}
}

// Close wakes all goroutines that are waiting for a change. Call it when another database has replaced this one. A
// closed database can still be read.
func (db *DB) Close() { close(db.closed) }

// Wait blocks until one of the tables has changed since the given version, the database is closed, or ctx is done. It
// returns an error only in the last case.
func (db *DB) Wait(ctx context.Context, since *Txn, tables ...string) error {
	// The number of tables varies, so build the select statement with reflection.
	const ctxCase = 0
	cases := []reflect.SelectCase{receiveFrom(ctx.Done()), receiveFrom(db.closed)}
	for _, table := range tables {
		changed := db.changed[db.primaryTree(table)].channel()
		cases = append(cases, receiveFrom(changed))
	}

	// A commit that happened before we got the channels won't close them, so check for one now.
	if db.Changed(since, tables...) {
		return nil
	}

	chosen, _, _ := reflect.Select(cases)
	if chosen == ctxCase {
		return ctx.Err()
	}
	return nil
}

// Changed reports whether one of the tables has changed since the given version. A write that was rolled back counts as
// a change.
func (db *DB) Changed(since *Txn, tables ...string) bool {
	now := db.Read()
	return slices.ContainsFunc(tables, func(table string) bool {
		primary := db.primaryTree(table)
		return now.trees[primary].root != since.trees[primary].root
	})
}

// primaryTree returns the position of a table's primary index in Txn.trees.
func (db *DB) primaryTree(table string) int {
	first, _ := db.schema.byName[table].treeRange()
	return first
}

// channel returns the channel that the next change closes, creating it if necessary.
func (s *signal) channel() <-chan struct{} {
	// Retry, because a commit may clear the signal between the CompareAndSwap and the next Load.
	for {
		if waiting := s.Load(); waiting != nil {
			return *waiting
		}
		c := make(chan struct{})
		s.CompareAndSwap(nil, &c)
	}
}

func receiveFrom(c <-chan struct{}) reflect.SelectCase {
	return reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(c)}
}

// Schema is the set of tables in a database. A table can belong to only one schema.
type Schema struct {
	saved  []AnyTable // in the order in which they appear in snapshots
	byName map[string]AnyTable
	trees  int // total number of indexes in all tables
}

// NewSchema returns a schema with the given tables. Snapshots contain the saved tables, in this order. They leave out
// the derived tables, whose rows are computed from other tables.
func NewSchema(saved, derived []AnyTable) *Schema {
	s := &Schema{saved: saved, byName: map[string]AnyTable{}}
	for _, t := range slices.Concat(saved, derived) {
		s.byName[t.TableName()] = t
		s.trees += t.assignTrees(s.trees)
	}
	return s
}

// NewDB returns an empty database.
func (s *Schema) NewDB() *DB {
	db := &DB{schema: s, closed: make(chan struct{}), changed: make([]signal, s.trees)}
	db.current.Store(&Txn{trees: make([]tree, s.trees), packer: &packer{compressors: map[AnyTable]*compressor{}}})
	return db
}
