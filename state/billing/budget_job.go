package billing

import (
	"maps"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// A job can have a budget of its own. All the job's runs share that budget: the tasks of an array job, the containers
// (ranks) of a multi-container job (a gang), and any retries. Each active run reserves money for some run time in
// advance (a grant), and is stopped when the budget can't pay for another grant.

// JobAccount totals the money of all of a job's runs, in micro-USD. It's kept even if the job has no budget, because
// one may be set later.
type JobAccount struct {
	Job      string `cbor:"1,keyasint"`
	Spent    int64  `cbor:"2,keyasint,omitempty"`
	Reserved int64  `cbor:"3,keyasint,omitempty"`
}

// JobAccounts is the table of job accounts, keyed by job ID.
var JobAccounts = memdb.NewTable("job_accounts", func(a *JobAccount) []byte { return memdb.Key(a.Job) })

// JobAccount returns the account of a job.
func (b *Books) JobAccount(job string) JobAccount { return *b.openJobAccount(job) }

// openJobAccount returns the working copy of a job's account, which Flush writes.
func (b *Books) openJobAccount(job string) *JobAccount {
	return openRow(b, b.jobs, job, JobAccounts, JobAccount{Job: job})
}

// CloseJobAccount deletes the account of a job that no longer exists.
func (b *Books) CloseJobAccount(job string) {
	*b.openJobAccount(job) = JobAccount{Job: job} // Flush deletes empty accounts

	// A run on an unreachable node may be charged later (see Unsettled). Unlink such runs from the job, or that charge
	// would create the account again.
	for stored := range Unsettled.Scan(b.state, "id") {
		if stored.Job == job {
			m := *stored
			m.Job = ""
			Unsettled.Put(b.out, &m)
		}
	}
}

func (b *Books) flushJobAccounts() {
	for _, job := range slices.Sorted(maps.Keys(b.jobs)) {
		a := b.jobs[job]
		if a.Spent == 0 && a.Reserved == 0 {
			JobAccounts.Delete(b.out, a)
		} else {
			JobAccounts.Put(b.out, a)
		}
	}
}

// budgetsOf returns the budgets that apply to a user's run. job is the ID of the run's job, or empty if there is none.
// The job's own budget comes last, so that it's blamed for a denial only if all the other budgets could pay.
func (b *Books) budgetsOf(workspace, user, job string) []budget {
	budgets := b.budgetScope(workspace, user).budgets
	if job == "" {
		return budgets
	}

	inst := b.state.Instance(job)
	if inst == nil || inst.Budget == nil {
		return budgets
	}

	return append(slices.Clip(budgets), budget{
		budgetKind: jobKind,
		limit:      *inst.Budget,
		workspace:  workspace,
		job:        inst,
	})
}

// minPortionMS is the shortest grant that limitToPortion leaves a task. A task is stopped if there's no leader to renew
// its grant, so the grant must outlast a restart of the servers.
const minPortionMS = int64(10 * time.Minute / time.Millisecond)

// limitToPortion shortens an array task's grant to the task's portion of the array's unspent budget, and returns the
// grant's new end. Without this limit, the first tasks would reserve the whole budget, leaving GPUs idle.
//
// lifetime is the run's billable time so far, and end is what that time would be at the end of the grant, both in ms.
// For any run other than a task in an array with a budget, limitToPortion returns end unchanged.
func (b *Books) limitToPortion(m *Meter, lifetime, end int64) int64 {
	if m.Job == "" || m.Rate == 0 {
		return end
	}

	inst := b.state.Instance(m.Job)
	if inst == nil || inst.Budget == nil || inst.JobArray == nil {
		return end
	}

	// Divide the unspent money among the runs that can be active at the same time.
	array := inst.JobArray
	tasks := min(array.Counts.Waiting+array.Counts.Running, array.Layout().MaxActive)
	runs := max(1, tasks) * max(1, inst.Size) // each task has one run per rank
	unspent := *inst.Budget - b.openJobAccount(m.Job).Spent
	portion := unspent / int64(runs)

	// The grant can exceed the portion if money is already set aside for the task to finish (its commitment).
	portionMS := model.MaxAffordableMS(m.Rate, portion)
	committedMS := m.Commitment.EndMS - lifetime
	longestGrantMS := max(minPortionMS, committedMS, portionMS)

	limitedEnd := lifetime + min(end-lifetime, longestGrantMS)
	return max(m.GrantedMS, limitedEnd) // never take back time that was already granted
}

// firstGrantMS returns how much time the budget must be able to pay for before run can start. That's usually
// minGrantMS. But while other tasks of an array hold reservations, the next one needs minPortionMS, or its max duration
// if that's shorter. With less, its grant could run out even though most of the budget is unspent.
func (l *budget) firstGrantMS(b *Books, run *model.Run, minGrantMS int64) int64 {
	arrayBudget := l.job != nil && l.job.JobArray != nil
	if !arrayBudget || b.openJobAccount(l.job.ID).Reserved == 0 {
		return minGrantMS
	}
	if b.findPlacedRank(run.Group) != nil {
		return minGrantMS // the gang's first rank is already placed, and has decided for the others
	}

	taskMS := NewDemand(0 /* rate */, l.job.Spec.MaxDuration).LeftMS // a year if there's no max duration
	return max(minGrantMS, min(minPortionMS, taskMS))
}
