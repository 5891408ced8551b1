package billing

import (
	"testing"
	"time"

	"berth/model"
)

// TestForecast checks when each kind of budget is used up. An active run costs testRate. One hour is
// spent, and the next hour is reserved. bob's run counts for all budgets but alice's own.
func TestForecast(t *testing.T) {
	const hour = 3_600_000 // price of an hour, in micro-USD
	for _, c := range []struct {
		kind         string
		limit, added int64
		withBob      bool
		want         time.Duration // from noon; 0: never
	}{
		{WorkspaceDaily, 5 * hour, 0, false, 4 * time.Hour},
		{UserDaily, 5 * hour, 0, false, 4 * time.Hour},
		{SpendingLimit, 5 * hour, 0, false, 4 * time.Hour},
		{ClusterDaily, 5 * hour, 0, false, 4 * time.Hour},
		{WorkspaceDaily, 5 * hour, testRate, false, 2 * time.Hour},
		{WorkspaceDaily, 5 * hour, 0, true, 2 * time.Hour},
		{UserDaily, 5 * hour, 0, true, 4 * time.Hour},
		{ClusterDaily, 5 * hour, 0, true, 2 * time.Hour},
		{SpendingLimit, 15 * hour, 0, false, 14 * time.Hour},
		{WorkspaceDaily, 15 * hour, 0, false, 12*time.Hour + 15*time.Hour}, // the budget starts again at midnight
		{WorkspaceDaily, 24*hour - 1, 0, false, 36*time.Hour - time.Millisecond},
		{WorkspaceDaily, 24 * hour, 0, false, 0},
		{SpendingLimit, 366 * 24 * hour, 0, false, 0},
	} {
		s := newFakeState()
		s.setBudget(c.kind, c.limit)
		s.spend(2 * hour)
		Meters.Put(s, &Meter{Run: "r1", Workspace: "w1", User: "alice", Rate: testRate, Lease: model.Lease{PaidUntil: noon.Add(time.Hour)}})
		if c.withBob {
			Meters.Put(s, &Meter{Run: "r2", Workspace: "w1", User: "bob", Rate: testRate, Lease: model.Lease{PaidUntil: noon}})
		}
		want := time.Time{}
		if c.want != 0 {
			want = noon.Add(c.want)
		}
		until, title := firstShortfall(s, c.added)
		if !until.Equal(want) || (title == "") != want.IsZero() {
			t.Errorf("%s of %d, added %d, bob %v: %s (%s), want %s", c.kind, c.limit, c.added, c.withBob, until, title, want)
		}
	}
}

// firstShortfall returns the end and the title of the first budget that ends a new run of alice without a max duration.
func firstShortfall(s State, rate int64) (time.Time, string) {
	all := append(Read(s, noon).ShortfallsWith("w1", "alice", NewDemand(rate, 0)), Shortfall{})
	return all[0].EndsAt, all[0].Title
}

// TestForecastWithMaxDurations checks that a run takes no money after its max duration, and that the needed limit is enough.
func TestForecastWithMaxDurations(t *testing.T) {
	const hour = 3_600_000 // in ms, and the price of an hour in micro-USD
	for kind, needed := range map[string]int64{WorkspaceDaily: 24 * hour, SpendingLimit: 29 * hour} {
		s := newFakeState()
		s.setBudget(kind, 5*hour)
		Meters.Put(s, &Meter{Run: "r1", Workspace: "w1", User: "alice", Rate: testRate, Lease: model.Lease{PaidUntil: noon}})
		Meters.Put(s, &Meter{Run: "r2", Workspace: "w1", User: "bob", Rate: testRate, MaxDurationMS: hour, Lease: model.Lease{PaidUntil: noon}})
		books := Read(s, noon)
		if all := books.ShortfallsOf("r1"); len(all) != 1 || !all[0].EndsAt.Equal(noon.Add(4*time.Hour)) || all[0].Needed != needed {
			t.Errorf("%s, for the run without an end: %+v", kind, all)
		}
		if all := books.ShortfallsOf("r2"); all != nil {
			t.Errorf("%s, for the run that ends before: %+v", kind, all)
		}
	}
}

// The budget that is used up first decides, whatever its place in the list of budgets is.
func TestForecastOfSeveralBudgets(t *testing.T) {
	for _, limits := range [][2]int64{{1000, 2000}, {2000, 1000}} {
		s := newFakeState()
		s.setBudget(WorkspaceDaily, limits[0])
		s.setBudget(ClusterDaily, limits[1])
		if until, _ := firstShortfall(s, testRate); !until.Equal(noon.Add(time.Second)) {
			t.Errorf("budgets %v pay until %s", limits, until)
		}
		if until, _ := firstShortfall(s, 0); !until.IsZero() {
			t.Errorf("budgets %v pay for free runs until %s", limits, until)
		}
	}
}
