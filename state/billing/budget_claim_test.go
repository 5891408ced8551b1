package billing

import (
	"testing"
	"time"

	"berth/model"
)

// claimOf returns books for a claim under a budget of 100, of which runs on nodes have spent 40.
func claimOf(kind string, c Claim) *Books {
	s := newFakeState()
	s.spend(40)
	s.setBudget(kind, 100)
	Meters.Put(s, &Meter{Run: "e", Workspace: "w1", User: "eve", Kind: model.KindExternal})
	b := Open(s, s, noon, 1)
	c.Workspace, c.User = "w1", "eve"
	b.SetClaim(c)
	return b
}

// With 60 left, a claim gets 30, and all 60 if the caller decides about the budget.
func TestClaimsGetHalf(t *testing.T) {
	ofWorkspace, ofCluster := Claim{HalfOfWorkspace: true}, Claim{HalfOfCluster: true}
	for _, c := range []struct {
		kind  string
		claim Claim
		most  int64
	}{
		{WorkspaceDaily, ofWorkspace, 30}, {SpendingLimit, ofWorkspace, 30}, {ClusterDaily, ofWorkspace, 60}, {UserDaily, ofWorkspace, 100},
		{WorkspaceDaily, ofCluster, 60}, {SpendingLimit, ofCluster, 60}, {ClusterDaily, ofCluster, 30},
	} {
		if denial := claimOf(c.kind, c.claim).StartStep("e", "s", "gpt", c.most); denial != nil {
			t.Errorf("%s, %+v: %v", c.kind, c.claim, denial)
		}
		if denial := claimOf(c.kind, c.claim).StartStep("e", "s", "gpt", c.most+1); denial == nil {
			t.Errorf("%s, %+v: the budget pays more than %d", c.kind, c.claim, c.most)
		}
	}
}

// Many small steps get as much as one large step: with 60 left, 30. The last twentieth of the budget is
// kept for costs above the estimates, so the steps stop before.
func TestManySmallSteps(t *testing.T) {
	for _, kind := range []string{WorkspaceDaily, SpendingLimit, ClusterDaily} {
		b, spent := claimOf(kind, Claim{HalfOfWorkspace: true, HalfOfCluster: true}), int64(0)
		for b.StartStep("e", "s", "gpt", 0) == nil {
			s := Meters.Get(b.state, "e").FindStep("s")
			if most := b.MaxCost(s); most != 30-spent {
				t.Fatalf("%s: after %d, a step may cost %d", kind, spent, most)
			}
			b.EndStep("e", s, model.StepUsage{Cost: 1})
			spent++
		}
		if spent != 26 {
			t.Errorf("%s: the steps have spent %d, want 26", kind, spent)
		}
	}
}

// The estimated cost is released exactly after model.StepReservation.
func TestReservationsOfStepsEnd(t *testing.T) {
	b := claimOf(WorkspaceDaily, Claim{})
	if denial := b.StartStep("e", "s", "gpt", 7); denial != nil {
		t.Fatal(denial)
	}
	for _, want := range []int64{7, 0} {
		after := model.StepReservation - time.Duration(want)
		b.at = noon.Add(after)
		b.ExpireSteps("e")
		if s := Meters.Get(b.state, "e").FindStep("s"); s.Reserved != want || s.Estimate() != 7 {
			t.Errorf("after %s: %+v", after, s)
		}
	}
}

// An external run takes no money at its start, so the commitments of jobs neither prevent the start nor pay for it.
func TestStartOfExternalRunIgnoresCommitments(t *testing.T) {
	for limit, starts := range map[int64]bool{40: false, 100: true} {
		b := claimOf(WorkspaceDaily, Claim{HalfOfWorkspace: true})
		l := &b.budgetScope("w1", "eve").budgets[0]
		l.limit, l.committedSum(b, model.DayOf(noon)).Amount = limit, 60
		if denial := b.CheckBudgets("w1", "eve", Quote{}, 0); (denial == nil) != starts {
			t.Errorf("40 of %d are spent, and 60 are committed: the denial is %v", limit, denial)
		}
	}
}
