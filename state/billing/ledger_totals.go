package billing

import (
	"cmp"

	"berth/model"
	"berth/state/memdb"
)

// DailyTotals are the money that the cluster, a workspace or a user has spent and reserved on one UTC day. Totals exist
// without a budget as well, for budgets that are set later. Money is reserved for a run in advance, and becomes spent
// when the run is charged. External runs are programs outside of the cluster that report their own costs.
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
	// The time for which runs have held GPUs without using them, and its cost. IdleSpent is a part of Spent.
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
	return openRow(b, b.totals, totalsKey{level, workspace, user, day}, Totals, DailyTotals{
		Level:     level,
		Workspace: workspace,
		User:      user,
		Day:       day,
	})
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
		sum.Spent = sum.Spent + s.Spent
		sum.Reserved = sum.Reserved + s.Reserved
		sum.External = sum.External + s.External
	}
	return sum
}

// Account returns the account of a workspace.
func (b *Books) Account(workspace string) Account { return *b.openAccount(workspace) }

func (b *Books) openAccount(workspace string) *Account {
	return openRow(b, b.accounts, workspace, Accounts, Account{Workspace: workspace})
}

// StartGeneration sets the money that counts for a workspace's spending limit to 0.
func (b *Books) StartGeneration(workspace string, generation uint64) {
	a := b.openAccount(workspace)
	a.Generation = generation
	a.GenerationSpent = 0
	a.GenerationReserved = 0
	a.GenerationExternal = 0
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

	if m.Job != "" {
		a := b.openJobAccount(m.Job)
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

// postCharge charges a run for the next ms milliseconds of a period for which money is reserved. The cost moves from the
// reserved to the spent money, and is added to the ledger.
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
