package state

import (
	"time"

	"berth/model"
	"berth/state/billing"
)

// Costs answers questions about prices, budgets, costs and leases for one View at one point in time. A lease is run
// time whose cost has been reserved in the budgets.
type Costs struct {
	View
	*billing.Books
	at time.Time
}

// Costs returns the billing data as of now, or as of the last entry if that's later.
func (v View) Costs(now time.Time) Costs {
	at := v.effectiveTime(now)
	return Costs{v, billing.Read(v, at), at}
}

// effectiveTime returns the time that the next log entry would have: now, but never earlier than the last entry.
func (v View) effectiveTime(now time.Time) time.Time {
	if at := v.At(); at.After(now) {
		return at
	}
	return now.UTC()
}

// books returns the budgets and money totals that the current log entry reads and changes, loading them on first use.
// flushBooks writes the changes.
func (t *entryTx) books() *billing.Books {
	if t.openBooks == nil {
		t.openBooks = billing.Open(t.view(), t, t.at, t.index)
	}
	return t.openBooks
}

// claimBooks is like books, but for an external run: work outside the cluster that reports its own costs. berth can't
// verify those costs, so claimBooks also restricts the books: the caller can use only half of what's left in a shared
// budget, unless they manage that budget.
func (t *entryTx) claimBooks(run *model.Run) *billing.Books {
	b := t.books()
	b.SetClaim(t.claimOf(run))
	return b
}

// flushBooks writes the totals that the entry has changed so far.
func (t *entryTx) flushBooks() {
	if t.openBooks != nil {
		t.openBooks.Flush()
		t.openBooks = nil
	}
}
