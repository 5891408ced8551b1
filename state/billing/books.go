// Package billing charges runs for their running time, and lets them run only as long as the budgets pay. DESIGN.md
// explains meters, reservations, leases and budgets.
package billing

import (
	"cmp"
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
	// Gang returns the latest run of every member of a gang.
	Gang(group string) []*model.Run
	// KeptPlaces returns the ended runs whose places are kept for a restart.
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
	claim  Claim                      // see SetClaim
	scopes map[[2]string]*budgetScope // by workspace and user
	latest *budgetScope               // used last; saves the search in scopes and totals
	// forecasts is the cache of ShortfallsOf, which is only for books that don't change.
	forecasts map[budget]*Shortfall
	months    map[totalsKey][]*DailyTotals // cache of sumTotals, by the first day of a month
	// Rows that Flush writes:
	totals    map[totalsKey]*DailyTotals
	accounts  map[string]*Account
	usage     map[string]*Usage
	arrays    map[string]*ArrayAccount
	committed map[SumKey]*CommittedSum
}

// Read opens the books of a state for reading.
func Read(state State, at time.Time) *Books {
	b := Open(state, nil, at, 0)
	b.forecasts = map[budget]*Shortfall{}
	return b
}

// Open opens the books for the log entry with an index and a time.
func Open(state State, out memdb.ReadWriter, at time.Time, index uint64) *Books {
	return &Books{state: state, out: out, at: at, index: index, scopes: map[[2]string]*budgetScope{}, months: map[totalsKey][]*DailyTotals{},
		totals: map[totalsKey]*DailyTotals{}, accounts: map[string]*Account{}, usage: map[string]*Usage{}, arrays: map[string]*ArrayAccount{},
		committed: map[SumKey]*CommittedSum{}}
}

// LimitsChanged must be called when the entry has written a workspace or the cluster.
func (b *Books) LimitsChanged() { b.scopes, b.latest = map[[2]string]*budgetScope{}, nil }

// DailyTotals are the money that the cluster, a workspace or a user has spent and reserved
// on one UTC day. Totals exist without a budget as well, for budgets that are set later.
type DailyTotals struct {
	Level     Level     `cbor:"1,keyasint"`
	Workspace string    `cbor:"2,keyasint,omitempty"`
	User      string    `cbor:"3,keyasint,omitempty"`
	Day       model.Day `cbor:"4,keyasint"`
	Spent     int64     `cbor:"5,keyasint,omitempty"` // micro-USD
	Reserved  int64     `cbor:"6,keyasint,omitempty"`
	External  int64     `cbor:"7,keyasint,omitempty"` // part of Spent and Reserved that external runs have
}

// Level says whose money DailyTotals count.
type Level string

// The levels of daily totals.
const (
	ClusterLevel   Level = "c"
	WorkspaceLevel Level = "w"
	UserLevel      Level = "u" // a user within one workspace
)

// Key is the row's key in the table Totals.
func (s *DailyTotals) Key() []byte {
	return memdb.Key(string(s.Level), s.Workspace, s.User, DayKey(s.Day))
}

// DayKey makes a day a part of a table's key.
func DayKey(d model.Day) uint64 { return uint64(d) } // #nosec G115 -- no day is before 1970

// Totals has the daily totals of all levels.
var Totals = memdb.NewTable("days", (*DailyTotals).Key)

// Account is the money of a workspace over all days, in micro-USD.
type Account struct {
	Workspace   string `cbor:"1,keyasint"`
	Spent       int64  `cbor:"2,keyasint,omitempty"`
	Reserved    int64  `cbor:"3,keyasint,omitempty"`
	FoldedSpent int64  `cbor:"4,keyasint,omitempty"` // part of Spent whose ledger entries are deleted
	// A generation begins when a workspace without a spending limit gets one. The limit
	// counts only money of its own generation.
	Generation         uint64 `cbor:"5,keyasint,omitempty"`
	GenerationSpent    int64  `cbor:"6,keyasint,omitempty"`
	GenerationReserved int64  `cbor:"7,keyasint,omitempty"`
	// For the idle GPUs of runs. IdleSpent is a part of Spent.
	IdleGPUMS int64 `cbor:"8,keyasint,omitempty"`
	IdleSpent int64 `cbor:"9,keyasint,omitempty"`
	// GenerationExternal is the part of GenerationSpent and GenerationReserved that external runs have.
	GenerationExternal int64 `cbor:"10,keyasint,omitempty"`
}

// Accounts has the accounts by workspace.
var Accounts = memdb.NewTable("accounts", func(a *Account) []byte { return memdb.Key(a.Workspace) })

type totalsKey struct {
	level           Level
	workspace, user string
	day             model.Day
}

func (k totalsKey) compare(o totalsKey) int {
	return cmp.Or(cmp.Compare(k.level, o.level), cmp.Compare(k.workspace, o.workspace), cmp.Compare(k.user, o.user), cmp.Compare(k.day, o.day))
}

// DailyTotals returns the totals of a day. user is empty for WorkspaceLevel; workspace and user are empty for
// ClusterLevel.
func (b *Books) DailyTotals(level Level, workspace, user string, day model.Day) DailyTotals {
	return *b.openTotals(level, workspace, user, day)
}

func (b *Books) openTotals(level Level, workspace, user string, day model.Day) *DailyTotals {
	if b.latest != nil && b.latest.day == day {
		if s := b.latest.findTotals(level, workspace, user); s != nil {
			return s
		}
	}
	return openRow(b, b.totals, totalsKey{level, workspace, user, day}, Totals, DailyTotals{Level: level, Workspace: workspace, User: user, Day: day})
}

// sumTotals returns the money of all days in the period that contains the day of a key.
func (b *Books) sumTotals(k totalsKey, p period) (sum DailyTotals) {
	if p == daily {
		return *b.openTotals(k.level, k.workspace, k.user, k.day)
	}
	var next model.Day
	k.day, next = p.around(k.day)
	days := b.months[k]
	if days == nil {
		for day := k.day; day < next; day++ {
			days = append(days, b.openTotals(k.level, k.workspace, k.user, day))
		}
		b.months[k] = days
	}
	for _, s := range days {
		sum.Spent, sum.Reserved, sum.External = sum.Spent+s.Spent, sum.Reserved+s.Reserved, sum.External+s.External
	}
	return sum
}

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

// Account returns the account of a workspace.
func (b *Books) Account(workspace string) Account { return *b.openAccount(workspace) }

func (b *Books) openAccount(workspace string) *Account {
	return openRow(b, b.accounts, workspace, Accounts, Account{Workspace: workspace})
}

// StartGeneration sets the money that counts for a workspace's spending limit to 0.
func (b *Books) StartGeneration(workspace string, generation uint64) {
	a := b.openAccount(workspace)
	a.Generation, a.GenerationSpent, a.GenerationReserved, a.GenerationExternal = generation, 0, 0, 0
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
	b.flushArrayAccounts()
	b.flushCommittedSums()
}

// totalsOfRun returns the totals of a day that the money of a run is part of: those of the
// cluster, the workspace and the user.
func (b *Books) totalsOfRun(m *Meter, day model.Day) *[3]*DailyTotals {
	p := b.budgetScope(m.Workspace, m.User)
	if p.day != day || p.totals[0] == nil {
		p.day, p.totals = day, [3]*DailyTotals{
			b.openTotals(ClusterLevel, "", "", day), b.openTotals(WorkspaceLevel, m.Workspace, "", day), b.openTotals(UserLevel, m.Workspace, m.User, day),
		}
	}
	return &p.totals
}

// addMoney adds to the reserved and the spent money of a run, in all totals of a day and in the account. A negative
// amount releases reserved money.
func (b *Books) addMoney(m *Meter, day model.Day, generation uint64, reserved, spent int64) {
	var external int64
	if m.Kind == model.KindExternal {
		external = reserved + spent
	}
	for _, s := range b.totalsOfRun(m, day) {
		s.Reserved += reserved
		s.Spent += spent
		s.External += external
	}
	if m.Array != "" {
		a := b.openArrayAccount(m.Array)
		a.Reserved += reserved
		a.Spent += spent
	}
	a := b.openAccount(m.Workspace)
	a.Reserved += reserved
	a.Spent += spent
	if generation != 0 && generation == a.Generation {
		a.GenerationReserved += reserved
		a.GenerationSpent += spent
		a.GenerationExternal += external
	}
}

// postCharge turns the price of the next ms of a reserved period from reserved into spent
// money, and adds it to the ledger.
func (b *Books) postCharge(m *Meter, p ReservedPeriod, ms int64) {
	amount := m.Cost(m.ChargedMS, m.ChargedMS+ms)
	b.addMoney(m, p.Day, p.Generation, -amount, amount)
	if m.OpenEntry.Day != p.Day || m.OpenEntry.Generation != p.Generation {
		b.switchEntry(m, p.Day, p.Generation)
	}
	m.OpenEntry.Amount += amount
	m.OpenEntry.MS += ms
	b.addIdle(m, ms)
}
