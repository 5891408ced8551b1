package state

import (
	"fmt"
	"iter"
	"slices"
	"strings"
)

// takeWhile yields the elements of seq up to, but not including, the first one for which keep returns false.
func takeWhile[T any](seq iter.Seq[T], keep func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		for x := range seq {
			if !keep(x) || !yield(x) {
				return
			}
		}
	}
}

func countRows[T any](rows iter.Seq[T]) int { return len(slices.Collect(rows)) }

// valuesOf copies rows into a slice, which is never nil.
func valuesOf[T any](rows iter.Seq[*T]) []T {
	all := []T{}
	for row := range rows {
		all = append(all, *row)
	}
	return all
}

const shortListLength = 3

// maxNamedInNotice limits a list whose reader has to act on every name. A notice is sent in an HTTP header.
const maxNamedInNotice = 20

// shortList joins the first three names and counts the rest, as in "a, b, c and 2 more".
func shortList(names []string) string { return shortListOf(names, len(names)) }

// shortListOf is like shortList, but takes the length of the full list as total. That way, names only needs to hold the
// first three.
func shortListOf(names []string, total int) string { return listUpTo(shortListLength, names, total) }

// listUpTo joins at most limit names, and counts the rest of a list whose full length is total.
func listUpTo(limit int, names []string, total int) string {
	if total <= limit {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), total-limit)
}

// idQueue is a FIFO queue that holds each ID at most once. The zero value is an empty queue.
type idQueue struct {
	ids    []string
	queued map[string]bool
}

func (q *idQueue) add(id string) {
	if q.queued == nil {
		q.queued = map[string]bool{}
	}
	if !q.queued[id] {
		q.ids = append(q.ids, id)
		q.queued[id] = true
	}
}

// next removes and returns the oldest ID. The queue must not be empty.
func (q *idQueue) next() (id string) {
	id = q.ids[0]
	q.ids = q.ids[1:]
	delete(q.queued, id)
	return id
}
