package state

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// jobsFunded checks I49.
func jobsFunded(before, after View, cmd Command) error {
	var sum, stored billing.CommittedSum
	for m := range billing.Meters.All(after.txn) {
		c := m.Commitment
		if sum.Amount += max(0, m.Cost(m.GrantedMS, c.EndMS)); c.StartedAtMS != 0 && c.EndMS == 0 {
			sum.OpenRate += m.Rate
		}
		if c.StartedAtMS != 0 && m.Kind == model.KindJob {
			if sum.JobRate += m.Rate; c.EndMS == 0 {
				sum.OpenJobRate += m.Rate
			}
		}
		if _, placed := cmd.(*PlaceRuns); placed && m.Rate > 0 && billing.Meters.Get(before.txn, m.Run) == nil {
			if err := checkFunding(after, m); err != nil {
				return err
			}
			if err := checkCommitment(before, after, m); err != nil {
				return err
			}
		}
	}
	for s := range billing.CommittedSums.Scan(after.txn, "id", billing.UserDaily) {
		stored = billing.CommittedSum{Amount: stored.Amount + s.Amount, OpenRate: stored.OpenRate + s.OpenRate,
			JobRate: stored.JobRate + s.JobRate, OpenJobRate: stored.OpenJobRate + s.OpenJobRate}
	}
	if sum != stored {
		return fmt.Errorf("I49: the commitments are %+v, the meters say %+v", stored, sum)
	}
	return nil
}

// checkFunding checks a run with a price that was just placed.
func checkFunding(v View, m *billing.Meter) error {
	money := v.Costs(v.At())
	budgets := money.BudgetUsages(v.Workspace(m.Workspace))
	if m.Job != "" {
		a := money.JobAccount(m.Job)
		for s := range billing.CommittedSums.Scan(v.txn, "id", billing.JobBudget, m.Workspace, m.Job) {
			a.Reserved += s.Amount
		}
		budgets = append(budgets, model.BudgetUsage{Budget: "array", Limit: v.Instance(m.Job).Budget, Spent: a.Spent, Reserved: a.Reserved})
	}
	for _, u := range budgets {
		switch {
		case u.Limit == nil || u.User != "" && u.User != m.User:
		case u.Spent+u.Reserved > *u.Limit:
			return fmt.Errorf("I49: run %s was placed, and the budget of %d can't pay for all: %+v", m.Run, *u.Limit, u)
		}
	}
	return nil
}

// checkCommitment checks that a job that was just placed has the money for its max duration, or is alone. Each budget of a
// job also pays for the jobs with the same user and array.
func checkCommitment(before, after View, m *billing.Meter) error {
	const day = 24 * 3600_000
	switch inst, c := before.Instance(m.Instance), m.Commitment; {
	case m.Kind != model.KindJob || m.MaxDurationMS == 0 || c.StartedAtMS == 0 || inst.KeptPlace != "":
		return nil
	case inst.Spec.MaxDuration == 0: // the limit of the workspace says nothing about the length of the job
		return nil
	case m.Job == "" && c.EndMS > 0 && c.EndMS < min(m.MaxDurationMS, 31*day):
		return fmt.Errorf("I49: job %s of %d ms was placed with %+v", m.Run, m.MaxDurationMS, c)
	case c.EndMS > 0 || m.MaxDurationMS > day:
		return nil
	}
	var own, others int64
	for o := range billing.Meters.All(after.txn) {
		switch {
		case cmp.Or(o.Gang, o.Run) == cmp.Or(m.Gang, m.Run):
			own += o.Rate
		case billing.Meters.Get(before.txn, o.Run) == nil || o.Commitment.StartedAtMS == 0:
		case o.Kind == model.KindJob && o.Workspace == m.Workspace && o.User == m.User && o.Job == m.Job:
			others += o.Rate
		}
	}
	if others > own/10 {
		return fmt.Errorf("I49: job %s was placed beside other jobs, without the money to finish", m.Run)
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

func (w fundingWorld) placeAll() {
	line := "place"
	for run := range w.store.View().PendingRuns() {
		line += " " + run.ID + "@n1"
	}
	w.want(line)
}

// endAll places the waiting runs, and ends the active runs with a report.
func (w fundingWorld) endAll(report string) {
	w.placeAll()
	for m := range billing.Meters.All(w.store.View()) {
		w.want("report n1 run=" + m.Run + ":" + report)
	}
}

// work places and renews runs for some hours. A job needs two hours, and a run ends with its paid time.
func (w fundingWorld) work(hours int) {
	for range 2 * hours {
		w.placeAll()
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

func TestTaskWaitsForNextDayAfterShorterTask(t *testing.T) {
	w := newFundingWorld(t, "update w0 daily=6\ncreate s run=r kind=job most=7200 array=0-1")
	w.endAll("succeeded lived=1h")
	w.work(2)
	w.wantJobs(1, 1)
}

// The array keeps the money that pays for no whole task. Without a useful max duration, the first task is measured.
func TestJobBudgetBuysWholeTasks(t *testing.T) {
	for _, array := range []string{"most=7200 budget=15", "most=7200 budget=19", "most=86400 budget=19", "budget=19"} {
		w := newFundingWorld(t, "create s run=r kind=job array=0-4 "+array)
		w.work(7)
		w.wantJobs(3, 3)
		w.wantStates("ssscc", model.StatusStopped, string(model.CodeJobBudget))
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

// The budget pays for eight hours, and nobody has said that a job needs two.
func TestJobsOfUnknownLengthFinish(t *testing.T) {
	loop := ""
	for i := range 8 {
		loop += fmt.Sprintf("\ncreate j%d run=j%[1]d kind=job", i)
	}
	for _, jobs := range []string{"\ncreate s run=r kind=job array=0-7", loop} {
		w := newFundingWorld(t, "update w0 user-daily=20.50"+jobs)
		w.work(2)
		w.wantJobs(2, 2)
		if w.work(2); jobs == loop { // only the tasks of an array are measured
			w.work(2)
		}
		w.wantJobs(4, 4)

		w = newFundingWorld(t, "update w0 daily=80"+jobs)
		w.work(2)
		w.wantJobs(8, 8)
	}
}

func TestAssumedLengthKeepsNoMoney(t *testing.T) {
	w := newFundingWorld(t, "update w0 daily=10\ncreate a run=a kind=job on=n1\ncreate nb run=n on=n1")
	w.want("money n", "n assigned")
}

func TestQuickTasksAreNoProofForTheOthers(t *testing.T) {
	w := newFundingWorld(t, "update w0 user-daily=20.50\ncreate s run=r kind=job array=0-9")
	w.endAll("succeeded lived=1s")
	w.work(2)
	w.wantJobs(5, 5)
}

// Each user can spend only 20 USD, so the budget of the workspace is enough for all.
func TestLongJobsOfSeveralUsersRunTogether(t *testing.T) {
	for _, c := range [][2]string{{"daily=100 user-daily=20", "86400"}, {"spending=1000", "2592000"}} {
		job := " kind=job most=" + c[1]
		w := newFundingWorld(t, "update w0 "+c[0]+"\nmember w0 anna\ncreate a run=a"+job+"\ncreate b run=b by=anna"+job)
		w.work(2)
		w.wantJobs(2, 2)
	}
}

func TestShortJobsLeaveMoneyToAnEarlierJob(t *testing.T) {
	w := newFundingWorld(t, "update w0 daily=20\ncreate a run=a kind=job on=n1\ncreate s run=r kind=job most=3600 array=0-6")
	w.work(2)
	w.want("money a", "a succeeded")
}

func TestJobWaitsForMidnightOnlyIfThatHelps(t *testing.T) {
	w := newFundingWorld(t, "update w0 daily=20\ncreate nb run=n cpu=100 on=n1\ncreate a run=a kind=job most=28800")
	w.work(2)
	w.wantJobs(1, 1)

	w = newFundingWorld(t, "update w0 daily=5.50\ncreate a run=a kind=job\ncreate b run=b kind=job")
	w.work(3)
	w.wantJobs(1, 1)
	w.want("clock 21h")
	w.work(2)
	w.wantJobs(2, 2)
}

func TestLongTaskDoesNotCancelCheapSweep(t *testing.T) {
	const quick, hung, slow = "succeeded lived=1m", "failed reason=max_duration lived=1h", "succeeded lived=59m"
	for states, ends := range map[string][]string{"fsss": {hung, quick}, "sfss": {quick, hung}, "ssss": {quick, slow}} {
		w := newFundingWorld(t, "create s run=r kind=job array=0-3%1 most=3600 budget=4")
		for _, end := range append(ends, quick, quick) {
			w.endAll(end)
		}
		w.wantJobs(4, strings.Count(states, "s"))
	}
}

func TestJobsOfSeveralUsersDoNotShareTooLittleMoney(t *testing.T) {
	const job = " kind=job most=7200"
	for _, budget := range []string{"daily", "spending"} {
		w := newFundingWorld(t, "update w0 "+budget+"=12\nmember w0 anna\nmember w0 bob\ncreate nb run=n on=n1\n"+
			"create a run=a"+job+"\ncreate b run=b by=anna"+job+"\ncreate c run=c by=bob"+job)
		w.work(2)
		w.wantJobs(1, 1)
	}
}

func TestCheapJobHoldsNoJobBack(t *testing.T) {
	w := newFundingWorld(t, "update w0 daily=8\ncreate a run=a kind=job cpu=50 on=n1\ncreate b run=b kind=job")
	w.work(2)
	w.wantJobs(2, 2)
}

func TestJobDoesNotWaitForNextMonth(t *testing.T) {
	w := newFundingWorld(t, "update w0 monthly-budget=62\ncreate a run=a kind=job most=86400\ncreate b run=b kind=job most=86400")
	w.work(4)
	w.wantJobs(2, 2)
}

func TestNotebookWaitsForCommittedMoney(t *testing.T) {
	w := newFundingWorld(t, "update w0 monthly-budget=60\ncreate a run=a kind=job most=86400 on=n1")
	w.want("create nb run=n", "run.waiting", "as running jobs finish")
	w.play("report n1 run=a:succeeded lived=1m\nplace n@n1")
	w.want("money n", "n assigned")
}

// After 5 minutes the budget pays for one more whole job, and after an hour for none.
func TestRestartKeepsItsMoney(t *testing.T) {
	for lived, committed := range map[string]time.Duration{"5m": 2 * time.Hour, "1h": 84 * time.Minute} {
		w := newFundingWorld(t, "update w0 daily=6\ncreate a run=a kind=job most=7200 on=n1\ncreate b run=b kind=job most=7200")
		w.play("restart a run=a2\nreport n1 run=a:stopped lived=" + lived + "\ncreate nb run=n\nplace n@n1 b@n1 a2@n1")
		w.want("money a2", "a2 assigned")
		w.want("money b", "b pending")
		expectEqual(t, "committed time", ms(billing.Meters.Get(w.store.View(), "a2").Commitment.EndMS).Round(time.Second), committed)
	}
}

func TestRestartsHoldNoPlaceForFree(t *testing.T) {
	for lived, wantKept := range map[string]int{"0s": 4, "1s": 4, "50s": 6} {
		w, kept := newFundingWorld(t, "create nb run=r0 on=n1"), 0
		for ; kept < 6; kept++ {
			w.play(fmt.Sprintf("clock 55s\nrestart nb run=r%d", kept+1))
			if w.store.View().Instance("nb").KeptPlace == "" {
				break
			}
			w.play(fmt.Sprintf("report n1 run=r%d:stopped lived=%s\nplace r%d@n1", kept, lived, kept+1))
		}
		expectEqual(t, lived, kept, wantKept)
	}
}

// The budget pays for two jobs, but not for another half hour.
func TestCommitmentGrowsWithTheJob(t *testing.T) {
	for _, lengthen := range []func(fundingWorld){
		func(w fundingWorld) { w.want("renew n1 t=1800 a:0s startup=a:30m") },
		func(w fundingWorld) {
			w.apply(&UpdateInstance{ID: "a", Spec: model.Spec{MaxDuration: new(int64(9000))}}, annCaller)
		},
	} {
		w := newFundingWorld(t, "update w0 daily=11\nmember w0 ann\ncreate a run=a kind=job most=7200 on=n1 by=ann")
		lengthen(w)
		w.want("create b run=b kind=job most=7200")
		w.placeAll()
		w.wantJobs(1, 0)
	}
}

func TestWarningsNameTheTimeOfSIGTERM(t *testing.T) {
	const text = "SIGTERM is sent up to 3m earlier"
	w := newFundingWorld(t, "update w0 daily=3\ncreate a run=a kind=job most=480 grace=180 on=n1\ncreate nb run=n grace=180 on=n1")
	w.play("report n1 run=a:running\nclock 270s")
	w.want("tick", "max duration", text)
	w.want("renew n1 t=1800 n:30m", "daily budget", text)
}
