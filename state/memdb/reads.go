package memdb

import "sync/atomic"

// rowCounter counts rows. A nil counter counts nothing.
type rowCounter struct{ rows atomic.Int64 }

// readRows counts the rows that are read while CountReads is running, and is nil otherwise.
var readRows atomic.Pointer[rowCounter]

func (c *rowCounter) add() {
	if c != nil {
		c.rows.Add(1)
	}
}

// CountReads calls work and returns how many rows the whole process read in the meantime. Unlike elapsed time, the
// count is the same on every machine, so tests can put a limit on it. Calls must not overlap.
func CountReads(work func()) int64 {
	counter := new(rowCounter)
	readRows.Store(counter)
	defer readRows.Store(nil)

	work()
	return counter.rows.Load()
}
