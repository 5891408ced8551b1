// Package billing charges runs for their time, and lets them run only as long as their budgets allow. Time is granted
// in advance as a lease, whose cost is reserved in the budgets. A meter tracks one run's time and cost. See DESIGN.md.
package billing

import (
	"iter"
	"maps"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// State is what billing reads of the cluster's state outside of its own tables.
type State interface {
	memdb.Reader
	Cluster() *model.Cluster
	Workspace(id string) *model.Workspace
	Instance(id string) *model.Instance
	Run(id string) *model.Run
	// ActiveRuns returns the active runs of a workspace.
	ActiveRuns(workspace string) iter.Seq[*model.Run]
	// Gang returns the latest run of every rank of a gang.
	Gang(group string) []*model.Run
	// KeptPlaces returns the ended runs whose node and GPUs are kept for a restart.
	KeptPlaces(now time.Time) []*model.Run
	HasSeveralNodes() bool
}

// Books hold the budgets and the totals of one state at one time. Books of a log entry
// collect the changes of the totals and write each row once, in Flush: a renewal of many
// leases changes the same few rows again and again.
type Books struct {
	state  State
	out    memdb.ReadWriter // nil: the books are read only
	at     time.Time
	index  uint64
	claim  Claim                      // limits how much of a shared budget a program outside of the cluster may use
	scopes map[[2]string]*budgetScope // by workspace and user
	latest *budgetScope               // used last; saves the search in scopes and totals
	// forecasts is the cache of ShortfallsOf, which is only for books that don't change.
	forecasts map[budget]*Shortfall
	months    map[totalsKey][]*DailyTotals // cache of sumTotals, by the first day of a month
	// Rows that Flush writes:
	totals    map[totalsKey]*DailyTotals
	accounts  map[string]*Account
	usage     map[string]*Usage
	jobs      map[string]*JobAccount
	committed map[SumKey]*CommittedSum
}

// Read opens the books of a state for reading.
func Read(state State, at time.Time) *Books {
	b := Open(state, nil, at, 0)
	b.forecasts = map[budget]*Shortfall{}
	return b
}

// unchargedMS allows for the time that a run has used since its last charge.
const unchargedMS = int64(2 * time.Minute / time.Millisecond)

// ReadWithout is like Read, but as if some active runs had been stopped.
func ReadWithout(state State, at time.Time, stopped []*model.Run) *Books {
	b := Read(state, at)
	for _, run := range stopped {
		if m := Meters.Get(state, run.ID); m != nil && b.isLimited(m) {
			b.countCommitment(m, -1)
			b.releaseAfter(new(*m), min(m.GrantedMS, m.ChargedMS+unchargedMS+m.GraceMS))
		}
	}
	return b
}

// Open opens the books for the log entry with an index and a time.
func Open(state State, out memdb.ReadWriter, at time.Time, index uint64) *Books {
	return &Books{
		state:     state,
		out:       out,
		at:        at,
		index:     index,
		scopes:    map[[2]string]*budgetScope{},
		months:    map[totalsKey][]*DailyTotals{},
		totals:    map[totalsKey]*DailyTotals{},
		accounts:  map[string]*Account{},
		usage:     map[string]*Usage{},
		jobs:      map[string]*JobAccount{},
		committed: map[SumKey]*CommittedSum{},
	}
}

// LimitsChanged must be called when the entry has written a workspace or the cluster.
func (b *Books) LimitsChanged() { b.scopes, b.latest = map[[2]string]*budgetScope{}, nil }

// openRow returns the copy of a row that the books may change, and that Flush writes. opened has the copies so far.
// empty is the row if the table has none with this id.
func openRow[K comparable, T any](b *Books, opened map[K]*T, key K, table *memdb.Table[T], empty T) *T {
	row := opened[key]
	if row == nil {
		row = new(empty)
		if stored := table.Get(b.state, "id", table.Indexes[0].Key(row)); stored != nil {
			*row = *stored
		}
		opened[key] = row
	}
	return row
}

// Flush writes the changed totals, in an order that is the same on every server. The books must not be used afterwards.
func (b *Books) Flush() {
	for _, k := range slices.SortedFunc(maps.Keys(b.totals), totalsKey.compare) {
		s := b.totals[k]
		if old := Totals.Get(b.state, "id", s.Key()); old == nil && (s.Spent != 0 || s.Reserved != 0) || old != nil && *old != *s {
			Totals.Put(b.out, s)
		}
	}

	for _, k := range slices.Sorted(maps.Keys(b.accounts)) {
		a := b.accounts[k]
		if *a != (Account{Workspace: a.Workspace}) || Accounts.Get(b.state, "id", a.Workspace) != nil {
			Accounts.Put(b.out, a)
		}
	}

	for _, k := range slices.Sorted(maps.Keys(b.usage)) {
		UsageSums.Put(b.out, b.usage[k])
	}

	b.flushJobAccounts()
	b.flushCommittedSums()
}

// Tables returns the tables of billing in the order in which snapshots have them.
func Tables() []memdb.AnyTable {
	return []memdb.AnyTable{Prices, Meters, Totals, Accounts, Ledger, UsageSums}
}
