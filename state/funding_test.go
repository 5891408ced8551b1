package state

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// jobsFunded checks I49.
func jobsFunded(before, after View, cmd Command) error {
	var sum, stored billing.CommittedSum
	unfunded := map[RunScope]string{} // the gang or the run of each user
	for m := range billing.Meters.All(after.txn) {
		c, user, job := m.Commitment, RunScope{m.Workspace, m.User}, cmp.Or(m.Gang, m.Run)
		if sum.Amount += max(0, m.Cost(m.GrantedMS, c.EndMS)); c.EndMS > 0 {
			sum.Funded++
		} else if c.StartedAtMS != 0 {
			sum.OpenRate += m.Rate
		}
		if c.IsUnfunded {
			if other := cmp.Or(unfunded[user], job); other != job {
				return fmt.Errorf("I49: %s and %s of %s run without the money to finish", other, job, m.User)
			}
			unfunded[user] = job
			sum.Unfunded++
		}
		if _, isPlaced := cmd.(*PlaceRuns); isPlaced && m.Rate > 0 && billing.Meters.Get(before.txn, m.Run) == nil {
			if err := checkFunding(after, m); err != nil {
				return err
			}
		}
	}
	for s := range billing.CommittedSums.Scan(after.txn, "id", billing.UserDaily) {
		stored = billing.CommittedSum{Amount: stored.Amount + s.Amount, OpenRate: stored.OpenRate + s.OpenRate,
			Funded: stored.Funded + s.Funded, Unfunded: stored.Unfunded + s.Unfunded}
	}
	if sum != stored {
		return fmt.Errorf("I49: the commitments are %+v, the meters say %+v", stored, sum)
	}
	return nil
}

// checkFunding checks a run with a price that was just placed.
func checkFunding(v View, m *billing.Meter) error {
	money := v.Money(v.At())
	budgets := money.BudgetUsages(v.Workspace(m.Workspace))
	if m.Array != "" {
		a := money.ArrayAccount(m.Array)
		for s := range billing.CommittedSums.Scan(v.txn, "id", billing.ArrayBudget, m.Workspace, m.Array) {
			a.Reserved += s.Amount
		}
		budgets = append(budgets, model.BudgetUsage{Budget: "array", Limit: v.Instance(m.Array).Budget, Spent: a.Spent, Reserved: a.Reserved})
	}
	for _, u := range budgets {
		switch c := m.Commitment; {
		case u.Limit == nil || u.User != "" && u.User != m.User:
		case u.Spent+u.Reserved > *u.Limit:
			return fmt.Errorf("I49: run %s was placed, and the budget of %d can't pay for all: %+v", m.Run, *u.Limit, u)
		case m.Kind == model.KindJob && !c.IsUnfunded && c.EndMS < min(m.MaxDurationMS, 31*24*3600_000) && (m.Array == "" || c.EndMS == 0):
			return fmt.Errorf("I49: job %s of %d ms was placed with %+v", m.Run, m.MaxDurationMS, c)
		}
	}
	return nil
}

// fundingWorld has a node on which an hour of a run costs 2.50 USD.
type fundingWorld struct{ arrayWorld }

func newFundingWorld(t *testing.T, lines string) fundingWorld {
	w := fundingWorld{arrayWorld{newWorld(t)}}
	w.play("init\nreport n1 facts ready\nprice cpu=2.50\n" + lines)
	return w
}

// work places and renews runs for some hours. A job needs two hours, and a run ends with its paid time.
func (w fundingWorld) work(hours int) {
	for range 2 * hours {
		line := "place"
		for run := range w.store.View().PendingRuns() {
			line += " " + run.ID + "@n1"
		}
		w.want(line)
		w.want("clock 30m")
		for m := range billing.Meters.All(w.store.View()) {
			switch lived := ms(m.ChargedMS) + 30*time.Minute; {
			case lived > ms(m.GrantedMS):
				w.want(fmt.Sprintf("report n1 run=%s:stopped reason=lease_expired lived=%s", m.Run, ms(m.GrantedMS)))
			case lived == 2*time.Hour && m.Kind == model.KindJob:
				w.want(fmt.Sprintf("report n1 run=%s:succeeded lived=2h", m.Run))
			default:
				w.want(fmt.Sprintf("renew n1 t=%d %s:%s", w.clock.Unix(), m.Run, lived))
			}
		}
	}
}

func (w fundingWorld) wantJobs(started, finished int) {
	w.t.Helper()
	all := collect(memdb.Filter(w.store.View().AllRuns(), func(r *model.Run) bool { return r.Kind == model.KindJob && r.Node != "" }))
	succeeded := memdb.Count(w.store.View().AllRuns(), func(r *model.Run) bool { return r.Phase == model.PhaseSucceeded })
	if len(all) != started || succeeded != finished {
		w.t.Errorf("%d jobs have started and %d have finished, want %d and %d", len(all), succeeded, started, finished)
	}
}

// Each budget pays for two jobs and a half.
func TestOnlyJobsThatCanFinishStart(t *testing.T) {
	const job = " kind=job most=7200"
	for _, budget := range []string{"update w0 daily", "update w0 user-daily", "update w0 monthly-budget", "update w0 spending",
		"cluster-set daily", "cluster-set monthly-budget"} {
		for name, jobs := range map[string]string{
			"array": "create s run=r array=0-3" + job,
			"jobs":  "create a run=a" + job + "\ncreate b run=b" + job + "\ncreate c run=c" + job,
			"gangs": "gang a run=a members=2" + job + "\ngang b run=b members=2" + job,
		} {
			t.Run(budget+" "+name, func(t *testing.T) {
				w := newFundingWorld(t, budget+"=12.50\n"+jobs)
				w.work(1)
				w.wantJobs(2, 0)
				w.work(1)
				w.wantJobs(2, 2)
			})
		}
	}
}

func TestJobWaitsForNextDay(t *testing.T) {
	w := newFundingWorld(t, "update w0 daily=9.999999\ncreate s run=r kind=job most=7200 array=0-1")
	w.work(3)
	w.wantJobs(1, 1)
	w.want("clock 21h")
	w.work(2)
	w.wantJobs(2, 2)
}

// The array keeps the money that pays for no whole member. Without a useful max duration, the first member is measured.
func TestArrayBudgetBuysWholeMembers(t *testing.T) {
	for _, array := range []string{"most=7200 budget=15", "most=7200 budget=19", "most=86400 budget=19"} {
		w := newFundingWorld(t, "create s run=r kind=job array=0-4 "+array)
		w.work(5)
		w.wantJobs(3, 3)
		w.wantStates("ssscc", model.StatusFailed, string(model.CodeArrayBudget))
	}
}

func TestJobsBeyondAnyBudgetRunOneAtATime(t *testing.T) {
	for _, budget := range []string{"daily", "spending"} {
		w := newFundingWorld(t, "update w0 "+budget+"=20\ngang a run=a members=2 kind=job most=86400\ncreate b run=b kind=job most=86400")
		w.work(2)
		w.wantJobs(2, 2)
		w.work(2)
		w.wantJobs(3, 3)
	}
}

func TestJobsAndNotebooksKeepTheirMoney(t *testing.T) {
	w := newFundingWorld(t, "update w0 daily=6\ncreate a run=a kind=job most=7200 on=n1\ncreate later run=n on=n1")
	w.work(2)
	w.wantJobs(1, 1)

	w = newFundingWorld(t, "update w0 daily=13\ncreate earlier run=n on=n1\ncreate s run=r kind=job most=7200 array=0-1")
	w.work(2)
	w.wantJobs(1, 1)
	w.want("money n", "n assigned")
}
