package memdb

import "sync/atomic"

// rowCounter counts rows. A nil counter counts nothing.
type rowCounter struct{ rows atomic.Int64 }

// readRows is nil outside of CountReads.
var readRows atomic.Pointer[rowCounter]

func (c *rowCounter) add() {
	if c != nil {
		c.rows.Add(1)
	}
}

// CountReads returns how many rows the whole process reads during some work. Unlike a time, the count is the same on
// each machine, so tests can limit it. Calls must not overlap.
func CountReads(work func()) int64 {
	counter := new(rowCounter)
	readRows.Store(counter)
	defer readRows.Store(nil)
	work()
	return counter.rows.Load()
}
