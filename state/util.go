package state

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"
)

func takeWhile[T any](seq iter.Seq[T], in func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		for x := range seq {
			if !in(x) || !yield(x) {
				return
			}
		}
	}
}

func countRows[T any](rows iter.Seq[T]) int { return len(slices.Collect(rows)) }

func valuesOf[T any](rows iter.Seq[*T]) []T {
	all := []T{}
	for row := range rows {
		all = append(all, *row)
	}
	return all
}

const shortListLength = 3

// shortList joins the first three names, and counts the rest.
func shortList(names []string) string { return shortListOf(names, len(names)) }

// shortListOf is shortList for the first names of a list with a length.
func shortListOf(names []string, length int) string {
	if length <= shortListLength {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shortListLength], ", "), length-shortListLength)
}

// earliestKnown returns the earliest of the times that aren't zero; zero: all are zero.
func earliestKnown(times ...time.Time) (first time.Time) {
	for _, at := range times {
		if !at.IsZero() && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	return first
}

func earliest(a, b time.Time) time.Time {
	if a.After(b) {
		return b
	}
	return a
}

func latestOf(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// longerLimit returns the longer of two time limits; 0 means no limit.
func longerLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}

// isLaterEnd reports whether a is after b; zero means never.
func isLaterEnd(a, b time.Time) bool { return !b.IsZero() && (a.IsZero() || a.After(b)) }

// idQueue is a queue of ids without duplicates.
type idQueue struct {
	ids      []string
	isQueued map[string]bool
}

func (q *idQueue) add(id string) {
	if q.isQueued == nil {
		q.isQueued = map[string]bool{}
	}
	if !q.isQueued[id] {
		q.ids, q.isQueued[id] = append(q.ids, id), true
	}
}

func (q *idQueue) next() (id string) {
	id, q.ids = q.ids[0], q.ids[1:]
	delete(q.isQueued, id)
	return id
}
