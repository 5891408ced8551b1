package billing

import (
	"cmp"

	"berth/model"
	"berth/state/memdb"
)

// DailyTotals holds what the cluster, a workspace or a user has spent and reserved on one UTC day, in micro-USD. Money
// is reserved for a run in advance, and becomes spent when the run is charged. Totals are kept even without a budget,
// because one may be set later.
type DailyTotals struct {
	Level     Level     `cbor:"1,keyasint"`
	Workspace string    `cbor:"2,keyasint,omitempty"`
	User      string    `cbor:"3,keyasint,omitempty"`
	Day       model.Day `cbor:"4,keyasint"`
	Spent     int64     `cbor:"5,keyasint,omitempty"`
	Reserved  int64     `cbor:"6,keyasint,omitempty"`

	// External is the part of Spent and Reserved that's due to external runs, which run outside the cluster and report
	// their own costs.
	External int64 `cbor:"7,keyasint,omitempty"`
}

// Level says whose spending a DailyTotals counts.
type Level string

// The levels of daily totals.
const (
	ClusterLevel   Level = "c"
	WorkspaceLevel Level = "w"
	UserLevel      Level = "u" // a user within one workspace
)

// Key returns the row's key in the Totals table.
func (s *DailyTotals) Key() []byte {
	return memdb.Key(string(s.Level), s.Workspace, s.User, DayKey(s.Day))
}

// DayKey converts a day for use in a table key.
func DayKey(d model.Day) uint64 { return uint64(d) } // #nosec G115 -- no day is before 1970

// Totals is the table of daily totals for all levels.
var Totals = memdb.NewTable("days", (*DailyTotals).Key)

// Account holds a workspace's all-time totals. Money is in micro-USD.
type Account struct {
	Workspace   string `cbor:"1,keyasint"`
	Spent       int64  `cbor:"2,keyasint,omitempty"`
	Reserved    int64  `cbor:"3,keyasint,omitempty"`
	FoldedSpent int64  `cbor:"4,keyasint,omitempty"` // the part of Spent whose ledger entries have been deleted

	// A generation starts when a spending limit is set on a workspace that had none. The limit counts only the money
	// of its own generation.
	Generation         uint64 `cbor:"5,keyasint,omitempty"`
	GenerationSpent    int64  `cbor:"6,keyasint,omitempty"`
	GenerationReserved int64  `cbor:"7,keyasint,omitempty"`

	// The time that runs have held GPUs without using them, and its cost. IdleSpent is included in Spent.
	IdleGPUMS int64 `cbor:"8,keyasint,omitempty"`
	IdleSpent int64 `cbor:"9,keyasint,omitempty"`

	// GenerationExternal is the part of GenerationSpent and GenerationReserved that's due to external runs.
	GenerationExternal int64 `cbor:"10,keyasint,omitempty"`
}

// Accounts is the table of accounts, keyed by workspace ID.
var Accounts = memdb.NewTable("accounts", func(a *Account) []byte { return memdb.Key(a.Workspace) })

// totalsKey identifies a DailyTotals row.
type totalsKey struct {
	level           Level
	workspace, user string
	day             model.Day
}

func (k totalsKey) compare(o totalsKey) int {
	return cmp.Or(
		cmp.Compare(k.level, o.level),
		cmp.Compare(k.workspace, o.workspace),
		cmp.Compare(k.user, o.user),
		cmp.Compare(k.day, o.day),
	)
}

// DailyTotals returns the totals of a day. user is empty for WorkspaceLevel; workspace and user are empty for
// ClusterLevel.
func (b *Books) DailyTotals(level Level, workspace, user string, day model.Day) DailyTotals {
	return *b.openTotals(level, workspace, user, day)
}

// openTotals returns the working copy of a day's totals, which Flush writes.
func (b *Books) openTotals(level Level, workspace, user string, day model.Day) *DailyTotals {
	// Fast path: the totals may be cached for the user whose budgets were checked last.
	if b.lastScope != nil && b.lastScope.day == day {
		if cached := b.lastScope.findTotals(level, workspace, user); cached != nil {
			return cached
		}
	}

	empty := DailyTotals{Level: level, Workspace: workspace, User: user, Day: day}
	return openRow(b, b.totals, totalsKey{level, workspace, user, day}, Totals, empty)
}

// sumTotals adds up the daily totals for k over the period that contains k.day.
func (b *Books) sumTotals(k totalsKey, p period) (sum DailyTotals) {
	if p == daily {
		return *b.openTotals(k.level, k.workspace, k.user, k.day)
	}

	// Cache the month's rows rather than their sum, because the rows are working copies that may still change.
	firstDay, nextMonth := p.bounds(k.day)
	k.day = firstDay // every day of the month uses the same cache entry
	days := b.months[k]
	if days == nil {
		for day := firstDay; day < nextMonth; day++ {
			days = append(days, b.openTotals(k.level, k.workspace, k.user, day))
		}
		b.months[k] = days
	}

	for _, t := range days {
		sum.Spent += t.Spent
		sum.Reserved += t.Reserved
		sum.External += t.External
	}
	return sum
}

// Account returns the account of a workspace.
func (b *Books) Account(workspace string) Account { return *b.openAccount(workspace) }

// openAccount returns the working copy of a workspace's account, which Flush writes.
func (b *Books) openAccount(workspace string) *Account {
	return openRow(b, b.accounts, workspace, Accounts, Account{Workspace: workspace})
}

// StartGeneration starts counting toward a workspace's new spending limit, from zero.
func (b *Books) StartGeneration(workspace string, generation uint64) {
	a := b.openAccount(workspace)
	a.Generation = generation
	a.GenerationSpent = 0
	a.GenerationReserved = 0
	a.GenerationExternal = 0
}

// totalsOfRun returns the three totals that m's run counts toward on day: the cluster's, its workspace's and its
// user's.
func (b *Books) totalsOfRun(m *Meter, day model.Day) *[3]*DailyTotals {
	scope := b.budgetScope(m.Workspace, m.User)
	if scope.day != day || scope.totals[0] == nil {
		// openTotals consults this cache, so scope.day must not change until the new totals have been loaded.
		totals := [3]*DailyTotals{
			b.openTotals(ClusterLevel, "", "", day),
			b.openTotals(WorkspaceLevel, m.Workspace, "", day),
			b.openTotals(UserLevel, m.Workspace, m.User, day),
		}
		scope.day = day
		scope.totals = totals
	}
	return &scope.totals
}

// addMoney adds reserved and spent money for m's run to the day's totals and to the accounts of its job and workspace.
// A negative value for reserved releases money. generation says which spending limit the money counts toward, and is 0
// if the workspace had none.
func (b *Books) addMoney(m *Meter, day model.Day, generation uint64, reserved, spent int64) {
	var external int64
	if m.Kind == model.KindExternal {
		external = reserved + spent
	}

	for _, t := range b.totalsOfRun(m, day) {
		t.Reserved += reserved
		t.Spent += spent
		t.External += external
	}

	if m.Job != "" {
		job := b.openJobAccount(m.Job)
		job.Reserved += reserved
		job.Spent += spent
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

// postCharge charges a run for the next ms milliseconds, which must lie within the reserved period p and have one
// rate. It moves the cost from reserved to spent, and adds the cost to the meter's current ledger entry.
func (b *Books) postCharge(m *Meter, p ReservedPeriod, ms int64) {
	amount := m.Cost(m.ChargedMS, m.ChargedMS+ms)
	b.addMoney(m, p.Day, p.Generation, -amount, amount)

	open := &m.OpenEntry
	if open.Day != p.Day || open.Generation != p.Generation || open.Period != m.periodAt(m.ChargedMS) {
		b.switchEntry(m, p.Day, p.Generation)
	}
	m.OpenEntry.Amount += amount
	m.OpenEntry.MS += ms
	b.addIdle(m, ms)
}
