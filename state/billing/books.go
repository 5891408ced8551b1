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

// State is the cluster state that billing reads in addition to its own tables.
type State interface {
	memdb.Reader
	Cluster() *model.Cluster
	Workspace(id string) *model.Workspace
	Instance(id string) *model.Instance
	Run(id string) *model.Run
	// ActiveRuns returns the active runs of a workspace.
	ActiveRuns(workspace string) iter.Seq[*model.Run]
	// Gang returns the latest run of every rank of a gang. A gang is a job whose containers (ranks) start together.
	Gang(group string) []*model.Run
	// KeptPlaces returns the finished runs whose node and GPUs are being held for a restart.
	KeptPlaces(now time.Time) []*model.Run
	HasSeveralNodes() bool
}

// Books gives access to the budgets and spending totals of the cluster state at one point in time.
//
// Books are opened either for reading (Read) or for applying one Raft log entry (Open). In the second case, changes to
// the totals are buffered, and Flush writes each row once. That's because an entry that renews many leases updates the
// same few rows over and over.
type Books struct {
	state State
	out   memdb.ReadWriter // nil if the books are read-only
	at    time.Time
	index uint64 // log index of the entry
	claim Claim  // limits how much of a shared budget a run outside the cluster can use

	// Caches.
	scopes    map[[2]string]*budgetScope   // each user's budgets, keyed by workspace and user
	lastScope *budgetScope                 // the scope used last, which saves lookups in scopes and totals
	forecasts map[budget]*Shortfall        // the results of ShortfallsOf; nil unless the books are read-only
	months    map[totalsKey][]*DailyTotals // used by sumTotals, keyed by the first day of the month

	// Working copies of rows, which Flush writes.
	totals    map[totalsKey]*DailyTotals
	accounts  map[string]*Account
	usage     map[string]*Usage
	jobs      map[string]*JobAccount
	committed map[SumKey]*CommittedSum
}

// Read opens the books of a state for reading.
func Read(state State, at time.Time) *Books {
	b := Open(state, nil /* out */, at, 0 /* index */)
	b.forecasts = map[budget]*Shortfall{}
	return b
}

// unchargedMS is an allowance for the time that a run has used since it was last charged.
const unchargedMS = int64(2 * time.Minute / time.Millisecond)

// ReadWithout is like Read, but pretends that the given active runs have been stopped. It shows how much money
// preempting them would free.
func ReadWithout(state State, at time.Time, stopped []*model.Run) *Books {
	b := Read(state, at)
	for _, run := range stopped {
		m := Meters.Get(state, run.ID)
		if m == nil || !b.isLimited(m) {
			continue
		}

		// Free the money that's set aside for the job to finish (its commitment).
		b.countCommitment(m, -1 /* sign */)

		// Free whatever is reserved beyond the time that the run takes to stop. releaseAfter modifies the meter, and
		// stored meters are immutable, so pass a copy.
		stopsAtMS := min(m.GrantedMS, m.ChargedMS+unchargedMS+m.GraceMS)
		b.releaseAfter(new(*m), stopsAtMS)
	}
	return b
}

// Open opens the books for the log entry with the given time and index. Call Flush to write the changes.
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

// LimitsChanged drops the cached budgets. Call it after changing a workspace or the cluster in the same log entry.
func (b *Books) LimitsChanged() {
	b.scopes = map[[2]string]*budgetScope{}
	b.lastScope = nil
}

// openRow returns the working copy of a row, which the caller can modify and Flush writes. opened holds the copies made
// so far. empty is the row with only its key fields set, and is the starting point if the table has no such row.
func openRow[K comparable, T any](b *Books, opened map[K]*T, key K, table *memdb.Table[T], empty T) *T {
	if row := opened[key]; row != nil {
		return row
	}

	row := new(empty)
	if stored := table.Get(b.state, "id", table.Indexes[0].Key(row)); stored != nil {
		*row = *stored
	}
	opened[key] = row
	return row
}

// Flush writes the changed totals, in the same order on every server. It doesn't create rows that would be all zeros.
// The books must not be used afterward.
func (b *Books) Flush() {
	for _, k := range slices.SortedFunc(maps.Keys(b.totals), totalsKey.compare) {
		totals := b.totals[k]
		stored := Totals.Get(b.state, "id", totals.Key())
		added := stored == nil && (totals.Spent != 0 || totals.Reserved != 0)
		changed := stored != nil && *stored != *totals
		if added || changed {
			Totals.Put(b.out, totals)
		}
	}

	for _, k := range slices.Sorted(maps.Keys(b.accounts)) {
		a := b.accounts[k]
		empty := *a == Account{Workspace: a.Workspace}
		if !empty || Accounts.Get(b.state, "id", a.Workspace) != nil {
			Accounts.Put(b.out, a)
		}
	}

	for _, k := range slices.Sorted(maps.Keys(b.usage)) {
		UsageSums.Put(b.out, b.usage[k])
	}

	b.flushJobAccounts()
	b.flushCommittedSums()
}

// Tables returns billing's tables in the order in which they appear in snapshots.
func Tables() []memdb.AnyTable {
	return []memdb.AnyTable{Prices, Meters, Totals, Accounts, Ledger, UsageSums}
}
