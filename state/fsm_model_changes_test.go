package state

import (
	"bytes"
	"iter"
	"slices"
	"strings"

	"berth/state/billing"
	"berth/state/memdb"
)

// These functions find what an entry has changed without reading the unchanged parts of the
// tables.

// unchanged reports whether a table has the same rows in two views.
func unchanged(before, after View, table string) bool {
	return schema.SameRows(before.txn, after.txn, table)
}

// changes returns the rows that differ, before and after. Before is nil for a new row, after is
// nil for a deleted row.
func changes[T any](before, after View, of *memdb.Table[T]) iter.Seq2[*T, *T] {
	rows := func(v View) []*T { return slices.Collect(of.Scan(v.txn, "id")) }
	return differing(before, after, of.Name, rows, func(a, b *T) int { return bytes.Compare(of.Indexes[0].Key(a), of.Indexes[0].Key(b)) })
}

// meterChanges returns the meters that differ.
func meterChanges(before, after View) iter.Seq2[*billing.Meter, *billing.Meter] {
	rows := func(v View) []*billing.Meter { return slices.Collect(billing.Meters.All(v.txn)) }
	return differing(before, after, billing.Meters.Name, rows, func(a, b *billing.Meter) int { return strings.Compare(a.Run, b.Run) })
}

// differing compares the rows of two views. Both must be in the order of compare.
func differing[T any](before, after View, name string, rows func(View) []*T, compare func(a, b *T) int) iter.Seq2[*T, *T] {
	return func(yield func(*T, *T) bool) {
		if unchanged(before, after, name) {
			return
		}
		next := func(v View) func() *T {
			all := rows(v)
			return func() (row *T) {
				if len(all) > 0 {
					row, all = all[0], all[1:]
				}
				return row
			}
		}
		was, is := next(before), next(after)
		a, b := was(), is()
		for a != nil || b != nil {
			if a == b {
				a, b = was(), is()
				continue
			}
			order := -1
			if a == nil {
				order = 1
			} else if b != nil {
				order = compare(a, b)
			}
			var old, now *T
			if order <= 0 {
				old, a = a, was()
			}
			if order >= 0 {
				now, b = b, is()
			}
			if !yield(old, now) {
				return
			}
		}
	}
}
