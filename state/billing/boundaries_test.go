package billing

import (
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
)

// The first lease ends by a heartbeat only if the heartbeat is of the node's present boot.
func TestFirstLeaseNeedsPresentBoot(t *testing.T) {
	for boot, want := range map[string]string{"now": "now", "earlier": ""} {
		s := newFakeState()
		m := &Meter{Run: "r", Workspace: "w1"}
		Open(s, s, noon, 1).Start(m, &model.BootTimestamp{BootID: boot}, "now")
		if m.Lease.End.BootID != want {
			t.Errorf("heartbeat of boot %s: the lease ends at %+v", boot, m.Lease.End)
		}
	}
}

// A denied renewal changes the state once: with the denial, or when the lease becomes a deadline.
func TestLeasesOfAHeartbeat(t *testing.T) {
	for _, isDeadline := range []bool{false, true} {
		s := newFakeState()
		s.setBudget(WorkspaceDaily, 0)
		Meters.Put(s, &Meter{Run: "own", Workspace: "w1", Node: "n1", Rate: testRate, DenialCode: model.CodeWorkspaceBudget, Lease: model.Lease{IsDeadline: isDeadline}})
		Meters.Put(s, &Meter{Run: "foreign", Workspace: "w1", Node: "n2"})
		all := Read(s, noon).Leases(model.Heartbeat{Node: "n1", Stamp: model.BootTimestamp{BootID: "b"}, Runs: []model.RunLifetime{{Run: "own"}, {Run: "foreign"}}})
		if len(all) != 1 || all[0].ChangesState == isDeadline {
			t.Errorf("deadline %v: %+v", isDeadline, all)
		}
	}
}

func TestPostponedByTheShortestGrant(t *testing.T) {
	for granted, want := range map[int64]bool{59_999: false, 60_000: true} {
		m := &Meter{GrantedMS: granted, Unused: model.UnusedTime{BrokenMS: 1}}
		if got := m.isPostponed(model.BootTimestamp{}, 0); got != want {
			t.Errorf("%d ms later: %v, want %v", granted, got, want)
		}
	}
}

func TestEarliestStepExpiresNext(t *testing.T) {
	s := newFakeState()
	step := func(minutes time.Duration) Step { return Step{ExpiresAt: noon.Add(minutes * time.Minute)} }
	Meters.Put(s, &Meter{Run: "r", Workspace: "w1", Steps: []Step{step(2), step(1), step(3)}})
	if next := Open(s, s, noon, 1).ExpireSteps("r"); !next.Equal(noon.Add(time.Minute)) {
		t.Errorf("the next reservation ends at %s", next)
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

func TestTotalsOfSeveralUsers(t *testing.T) {
	s := newFakeState()
	b, day := Open(s, s, noon, 1), model.DayOf(noon)
	b.addMoney(&Meter{Workspace: "w1", User: "alice"}, day, 0, 0, 5)
	if got := b.DailyTotals(UserLevel, "w1", "bob", day); got.Spent != 0 {
		t.Errorf("bob has the totals %+v", got)
	}
}

func TestLongestTypeHasThePrice(t *testing.T) {
	s := newFakeState()
	ModelPrices.Put(s, &model.ModelPrice{Model: "free"})
	if HasPrices(s) {
		t.Error("a price of 0 counts as a price")
	}
	for amount, name := range []string{"*", "A100", "A100-SXM4"} {
		Prices.Put(s, &model.Price{Resource: gpuResource, GPUType: name, Amount: int64(amount)})
	}
	if got, _ := FindGPUPrice(s, &gpu.Device{Info: gpu.Info{Type: "A100-SXM4-80GB"}}); got != 2 {
		t.Errorf("the GPU has the price %d", got)
	}
}
