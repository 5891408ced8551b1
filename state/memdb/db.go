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

// DB is a database: the latest version of all tables, and signals for the goroutines that wait
// for a change.
type DB struct {
	schema    *Schema
	current   atomic.Pointer[Txn]
	closed    chan struct{}
	changed   []signal     // one for each table, at the position of its primary index in Txn.trees
	spareUndo []undoRecord // memory for the undo log of the next transaction
}

// signal has a channel that the next commit closes if it has changed the table; nil while no
// goroutine waits.
type signal struct{ atomic.Pointer[chan struct{}] }

// maxSpareUndo is the largest undo log whose memory is used again. An entry with many
// placements needs less.
const maxSpareUndo = 1 << 15

// Read returns the latest committed version of all tables.
func (db *DB) Read() *Txn { return db.current.Load() }

// Begin starts a transaction. Readers don't see its writes before Commit.
func (db *DB) Begin() *Txn {
	t := db.current.Load().Fork()
	t.undo = db.spareUndo
	db.spareUndo = nil
	return t
}

// Commit shows the writes of a transaction to readers, and wakes the goroutines that wait
// for the written tables. The transaction is read-only afterwards.
func (db *DB) Commit(t *Txn) {
	for i := range t.trees {
		t.trees[i].owner = nil
	}

	t.DiscardUndo()
	t.packOldRows()
	if cap(t.undo) <= maxSpareUndo {
		db.spareUndo = t.undo
	}

	t.undo = nil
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

// Close wakes all goroutines that wait for a change: another database has taken the place
// of this one, which can still be read.
func (db *DB) Close() { close(db.closed) }

// Wait blocks until one of the tables has changed since a version, the database is closed, or ctx ends. Wait returns an
// error only if ctx ends.
func (db *DB) Wait(ctx context.Context, since *Txn, tables ...string) error {
	cases := []reflect.SelectCase{receiveFrom(ctx.Done()), receiveFrom(db.closed)}
	for _, table := range tables {
		cases = append(cases, receiveFrom(db.changed[db.firstTree(table)].channel()))
	}

	// Check after getting the channels: an earlier commit doesn't close these channels, so select would miss it.
	if db.Changed(since, tables...) {
		return nil
	}
	if ended, _, _ := reflect.Select(cases); ended == 0 {
		return ctx.Err()
	}
	return nil
}

// Changed reports whether one of the tables has changed since a version. A write that was
// rolled back counts as a change.
func (db *DB) Changed(since *Txn, tables ...string) bool {
	now := db.Read()
	return slices.ContainsFunc(tables, func(table string) bool {
		at := db.firstTree(table)
		return now.trees[at].root != since.trees[at].root
	})
}

func (db *DB) firstTree(table string) int {
	first, _ := db.schema.byName[table].treeRange()
	return first
}

func (s *signal) channel() <-chan struct{} {
	for {
		if waiting := s.Load(); waiting != nil {
			return *waiting
		}
		s.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

func receiveFrom(c <-chan struct{}) reflect.SelectCase {
	return reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(c)}
}

// Schema is the set of tables of a database. A table belongs to one schema.
type Schema struct {
	saved  []AnyTable // in the order of a snapshot file
	byName map[string]AnyTable
	trees  int // one for each index of each table
}

// NewSchema makes a schema. Snapshot files hold the saved tables in this order. They
// don't hold the derived tables, whose rows are computed from those of other tables.
func NewSchema(saved, derived []AnyTable) *Schema {
	s := &Schema{saved: saved, byName: map[string]AnyTable{}}
	for _, t := range slices.Concat(saved, derived) {
		s.byName[t.TableName()] = t
		s.trees += t.assignTrees(s.trees)
	}
	return s
}

// NewDB makes an empty database.
func (s *Schema) NewDB() *DB {
	db := &DB{schema: s, closed: make(chan struct{}), changed: make([]signal, s.trees)}
	db.current.Store(&Txn{trees: make([]tree, s.trees), packer: &packer{compressors: map[AnyTable]*compressor{}}})
	return db
}
