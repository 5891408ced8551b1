package state

import (
	"time"

	"berth/model"
	"berth/state/billing"
)

// Costs answers questions about prices, budgets, costs and leases (running time whose price is reserved in the budgets),
// for one View and one point in time.
type Costs struct {
	View
	*billing.Books
	at time.Time
}

// Costs returns the billing data at the time "now", or at the time of the last entry if that is later.
func (v View) Costs(now time.Time) Costs {
	at := v.effectiveTime(now)
	return Costs{v, billing.Read(v, at), at}
}

// effectiveTime returns the time that the next entry would have.
func (v View) effectiveTime(now time.Time) time.Time {
	if at := v.At(); at.After(now) {
		return at
	}
	return now.UTC()
}

// books returns the budgets and money totals that this entry reads and changes. flushBooks writes the changes.
func (t *entryTx) books() *billing.Books {
	if t.openBooks == nil {
		t.openBooks = billing.Open(t.view(), t, t.at, t.index)
	}
	return t.openBooks
}

// claimBooks is like books, for an external run: a program outside of the cluster that reports its own costs. berth
// can't verify these costs, so a caller may use only half of the rest of a shared budget, unless the caller manages that
// budget.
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
