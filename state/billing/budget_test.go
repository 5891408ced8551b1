package billing

import (
	"iter"
	"slices"
	"testing"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// fakeState has one cluster and some workspaces.
type fakeState struct {
	*memdb.Txn
	cluster    model.Cluster
	workspaces map[string]*model.Workspace
	gangRuns   []string
}

func newFakeState() *fakeState {
	return &fakeState{Txn: memdb.NewSchema(append(Tables(), ModelPrices, CommittedSums), nil).NewDB().Begin(),
		workspaces: map[string]*model.Workspace{"w1": {ID: "w1", Slug: "team"}}}
}

func (s *fakeState) Cluster() *model.Cluster         { return &s.cluster }
func (s *fakeState) Run(string) *model.Run           { return nil }
func (s *fakeState) Instance(string) *model.Instance { return nil }

func (s *fakeState) Workspace(id string) *model.Workspace { return s.workspaces[id] }
func (*fakeState) KeptPlaces(time.Time) []*model.Run      { return nil }
func (*fakeState) HasSeveralNodes() bool                  { return true }

func (s *fakeState) Gang(string) (members []*model.Run) {
	for _, run := range s.gangRuns {
		members = append(members, &model.Run{ID: run})
	}
	return members
}

func (s *fakeState) ActiveRuns(workspace string) iter.Seq[*model.Run] {
	return func(yield func(*model.Run) bool) {
		for m := range Meters.All(s) {
			if m.Workspace == workspace && !yield(&model.Run{ID: m.Run}) {
				return
			}
		}
	}
}

// At the rate of the tests, a millisecond costs a micro-USD.
const testRate = 3_600_000

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// setBudget sets one kind of budget.
func (s *fakeState) setBudget(kind string, amount int64) {
	limits := &s.workspaces["w1"].Limits
	switch kind {
	case WorkspaceDaily:
		limits.DailyBudget = &amount
	case UserDaily:
		limits.UserDailyBudget = &amount
	case SpendingLimit:
		limits.SpendingLimit, s.workspaces["w1"].Generation = &amount, 1
	case ClusterDaily:
		s.cluster.Limits.DailyBudget = &amount
	case WorkspaceMonthly:
		limits.MonthlyBudget = &amount
	case ClusterMonthly:
		s.cluster.Limits.MonthlyBudget = &amount
	}
}

// spend writes what counts for every kind of budget: an amount that is half spent and half
// reserved.
func (s *fakeState) spend(amount int64) {
	spent, reserved, day := amount/2, amount-amount/2, model.DayOf(noon)
	for _, t := range []DailyTotals{{Level: ClusterLevel}, {Level: WorkspaceLevel, Workspace: "w1"}, {Level: UserLevel, Workspace: "w1", User: "alice"}} {
		t.Day, t.Spent, t.Reserved = day, spent, reserved
		Totals.Put(s, &t)
	}
	Accounts.Put(s, &Account{Workspace: "w1", Spent: spent, Reserved: reserved, Generation: 1, GenerationSpent: spent, GenerationReserved: reserved})
}

var testedKinds = []string{WorkspaceDaily, UserDaily, WorkspaceMonthly, SpendingLimit, ClusterDaily, ClusterMonthly}

// A budget denies a free run from the micro-USD on that uses the budget up, and a run with a
// price as soon as the budget lacks a micro-USD for the shortest grant.
func TestCheckBudgetsAtTheLimit(t *testing.T) {
	const limit, minGrantMS = 1_000_000, 60_000
	for _, kind := range testedKinds {
		for _, c := range []struct {
			used, rate int64
			denied     bool
		}{
			{limit - 1, 0, false}, {limit, 0, true}, {limit + 1, 0, true},
			{limit - minGrantMS, testRate, false}, {limit - minGrantMS + 1, testRate, true},
		} {
			s := newFakeState()
			s.setBudget(kind, limit)
			s.spend(c.used)
			denial := Read(s, noon).CheckBudgets("w1", "alice", Quote{Rate: c.rate}, minGrantMS)
			if (denial != nil) != c.denied {
				t.Errorf("%s of %d, %d used, rate %d: %v", kind, limit, c.used, c.rate, denial)
			}
		}
	}
}

// The gauges of a workspace are only the budgets of the whole workspace.
func TestGauges(t *testing.T) {
	s := newFakeState()
	for _, kind := range testedKinds {
		s.setBudget(kind, 100)
	}
	s.spend(7)
	want := []Gauge{{WorkspaceDaily, 100, 3, 4}, {WorkspaceMonthly, 100, 3, 4}, {SpendingLimit, 100, 3, 4}}
	if got := Read(s, noon).Gauges("w1"); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// The price of a gang's other members counts for the first member's shortest grant.
func TestCheckBudgetsOfGang(t *testing.T) {
	for left, denied := range map[int64]bool{180_000: false, 179_999: true} {
		s := newFakeState()
		s.setBudget(WorkspaceDaily, left)
		q := Quote{Rate: testRate, OtherRanksRate: 2 * testRate}
		if denial := Read(s, noon).CheckBudgets("w1", "alice", q, 60_000); (denial != nil) != denied {
			t.Errorf("%d left for 3 members: %v", left, denial)
		}
	}
}

// A GPU type without a price is denied only under a budget.
func TestCheckBudgetsWithoutPrice(t *testing.T) {
	s, q := newFakeState(), Quote{UnpricedType: "A100"}
	if denial := Read(s, noon).CheckBudgets("w1", "alice", q, 60_000); denial != nil {
		t.Errorf("without a budget: %v", denial)
	}
	s.setBudget(ClusterDaily, 1)
	if denial := Read(s, noon).CheckBudgets("w1", "alice", q, 60_000); denial == nil || denial.Code != model.CodeMissingPrice {
		t.Errorf("under a budget: %v", denial)
	}
}

// Each budget pays to the exact millisecond. A daily budget pays anew after midnight, the
// spending limit does not.
func TestAffordableUntil(t *testing.T) {
	const toMidnight = 12 * 3_600_000
	for _, c := range []struct {
		kind            string
		left, from, end int64
		want            int64
	}{
		{WorkspaceDaily, 5_000, 0, 5_000, 5_000}, {WorkspaceDaily, 4_999, 0, 5_000, 4_999}, {WorkspaceDaily, 0, 0, 5_000, 0},
		{WorkspaceDaily, 4_000, 1_000, 5_000, 5_000}, {WorkspaceDaily, 3_999, 1_000, 5_000, 4_999}, {WorkspaceDaily, -1, 1_000, 5_000, 1_000},
		{WorkspaceDaily, toMidnight, 0, 2 * toMidnight, 2 * toMidnight}, {WorkspaceDaily, toMidnight - 1, 0, 2 * toMidnight, toMidnight - 1},
		{SpendingLimit, toMidnight, 0, 2 * toMidnight, toMidnight}, {SpendingLimit, toMidnight + 7, 0, 2 * toMidnight, toMidnight + 7},
		{SpendingLimit, 2 * toMidnight, 0, 2 * toMidnight, 2 * toMidnight}, {SpendingLimit, 2*toMidnight - 1, 0, 2 * toMidnight, 2*toMidnight - 1},
	} {
		s := newFakeState()
		s.spend(1_000_000)
		s.setBudget(c.kind, 1_000_000+c.left)
		b := Read(s, noon)
		budgets := b.budgetScope("w1", "alice").budgets
		sp := span{rate: testRate, from: c.from, to: c.end, startedAtMS: noon.UnixMilli()}
		if end, short := b.affordableUntil(budgets, sp, c.want); end != c.want || short != nil {
			t.Errorf("%s, %d left for %d to %d: paid until %d, want %d (%v)", c.kind, c.left, c.from, c.end, end, c.want, short)
		}
		if _, short := b.affordableUntil(budgets, sp, c.want+1); short == nil {
			t.Errorf("%s, %d left for %d to %d: no budget is short of the next millisecond", c.kind, c.left, c.from, c.end)
		}
	}
}

// A user's daily budget is exhausted at the limit.
func TestExhaustedUsers(t *testing.T) {
	s := newFakeState()
	today := model.DayOf(noon)
	for user, spent := range map[string]int64{"below": 99, "at": 100, "beyond": 101} {
		for day := today - 2; day <= today+1; day++ {
			n := DailyTotals{Level: UserLevel, Workspace: "w1", User: user, Day: day, Spent: 1000}
			if day == today {
				n.Spent, n.Reserved = spent-1, 1
			}
			Totals.Put(s, &n)
		}
	}
	if n := Read(s, noon).ExhaustedUsers("w1", 100); n != 2 {
		t.Errorf("%d users have used up their budget, want 2", n)
	}
	if n := Read(s, noon.Add(-30*24*time.Hour)).ExhaustedUsers("w1", 100); n != 0 {
		t.Errorf("%d users have used up their budget on a day without money", n)
	}
}

// The ledger of some days has the first and the last of them.
func TestLedgerDays(t *testing.T) {
	s := newFakeState()
	for day := model.Day(10); day <= 14; day++ {
		Ledger.Put(s, &model.LedgerEntry{Run: "r", Workspace: "w1", Day: day, Amount: 1, Final: true})
		UsageSums.Put(s, &Usage{Workspace: "w1", Day: day, Spent: 1})
	}
	Meters.Put(s, &Meter{Run: "active", Workspace: "w1", OpenEntry: OpenEntry{Day: 15, Amount: 1}})
	for _, c := range []struct {
		since, until model.Day
		want         int64
	}{{0, 0, 6}, {11, 13, 3}, {10, 10, 1}, {14, 0, 2}, {0, 10, 1}, {15, 15, 1}, {16, 0, 0}, {0, 9, 0}} {
		entries, b := int64(0), Read(s, noon)
		for range b.Ledger("w1", c.since, c.until) {
			entries++
		}
		sum := int64(0)
		for _, row := range b.Usage(model.UsageQuery{Workspace: "w1", Since: c.since, Until: c.until}) {
			sum += row.Spent
		}
		if entries != c.want || sum != c.want {
			t.Errorf("from %d to %d: %d entries, usage %d, want %d", c.since, c.until, entries, sum, c.want)
		}
	}
}

// Only budgets limit a run, and only a run with a price.
func TestFreeRunsAreNotLimited(t *testing.T) {
	s, m := newFakeState(), &Meter{Run: "r", Workspace: "w1", User: "alice", Rate: testRate}
	if b := Read(s, noon); b.HasBudget("w1", "alice") || b.isLimited(m) {
		t.Error("a run is limited without a budget")
	}
	s.setBudget(UserDaily, 60_000)
	free := &Meter{Run: "f", Workspace: "w1", User: "alice"}
	if b := Read(s, noon); !b.HasBudget("w1", "alice") || !b.isLimited(m) || b.isLimited(free) {
		t.Error("a budget must limit a run with a price, and no free run")
	}
	q := Quote{OtherRanksRate: 100 * testRate}
	if denial := Read(s, noon).CheckBudgets("w1", "alice", q, 60_000); denial != nil {
		t.Errorf("a free member of an expensive gang: %v", denial)
	}
}

// A budget without money left still pays for the time that costs less than a micro-USD.
func TestAffordableRounding(t *testing.T) {
	s := newFakeState()
	s.setBudget(WorkspaceDaily, 0)
	b := Read(s, noon)
	sp := span{rate: testRate / 10, to: 100, startedAtMS: noon.UnixMilli()}
	if end, _ := b.affordableUntil(b.budgetScope("w1", "alice").budgets, sp, 0); end != 9 {
		t.Errorf("paid until %d ms, want 9", end)
	}
}

// TestTotalsOfSeveralWorkspaces requires separate totals for the workspaces of one log entry.
func TestTotalsOfSeveralWorkspaces(t *testing.T) {
	s, day := newFakeState(), model.DayOf(noon)
	s.spend(40)
	b := Read(s, noon)
	b.totalsOfRun(&Meter{Workspace: "w1", User: "alice"}, day)
	for workspace, want := range map[string]int64{"w1": 20, "w2": 0} {
		if got := b.DailyTotals(WorkspaceLevel, workspace, "", day).Spent; got != want {
			t.Errorf("%s has spent %d, want %d", workspace, got, want)
		}
		if got := b.DailyTotals(UserLevel, workspace, "alice", day).Spent; got != want {
			t.Errorf("alice has spent %d in %s, want %d", got, workspace, want)
		}
	}
}
