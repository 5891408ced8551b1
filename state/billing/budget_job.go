package billing

import (
	"maps"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// A job can have one budget for all of its tasks, ranks and attempts. Each active run reserves money in advance for some
// run time (a grant), and ends when the budget pays for no further grant.

// JobAccount is the money of all runs of a job, in micro-USD. An account exists without a budget as well, for a
// budget that is set later.
type JobAccount struct {
	Job      string `cbor:"1,keyasint"`
	Spent    int64  `cbor:"2,keyasint,omitempty"`
	Reserved int64  `cbor:"3,keyasint,omitempty"`
}

// JobAccounts has the accounts by job.
var JobAccounts = memdb.NewTable("job_accounts", func(a *JobAccount) []byte { return memdb.Key(a.Job) })

// JobAccount returns the account of a job.
func (b *Books) JobAccount(job string) JobAccount { return *b.openJobAccount(job) }

func (b *Books) openJobAccount(job string) *JobAccount {
	return openRow(b, b.jobs, job, JobAccounts, JobAccount{Job: job})
}

// CloseJobAccount deletes the account of a job that is gone.
func (b *Books) CloseJobAccount(job string) {
	*b.openJobAccount(job) = JobAccount{Job: job}
	for old := range Unsettled.Scan(b.state, "id") {
		if m := *old; m.Job == job {
			m.Job = ""
			Unsettled.Put(b.out, &m)
		}
	}
}

func (b *Books) flushJobAccounts() {
	for _, job := range slices.Sorted(maps.Keys(b.jobs)) {
		if a := b.jobs[job]; a.Spent == 0 && a.Reserved == 0 {
			JobAccounts.Delete(b.out, a)
		} else {
			JobAccounts.Put(b.out, a)
		}
	}
}

// budgetsOf returns the budgets of a run of a user. job is the id of the run's job; empty: none. The budget of the
// job is the last, so that this budget denies a run only if the other budgets would pay.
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

// minPortionMS is the shortest time to which limitToPortion cuts a grant. A task ends if no leader renews its grant, so the
// grant must outlast a restart of the servers.
const minPortionMS = int64(10 * time.Minute / time.Millisecond)

// limitToPortion returns the end of a grant, shortened to the task's portion of the array's unspent money. Otherwise the
// first tasks would reserve the whole budget, and GPUs would stay idle. lifetime is the present age of the run, and end
// is the age at which the grant would end, both in ms. For a run outside of an array with a budget, the result is end.
func (b *Books) limitToPortion(m *Meter, lifetime, end int64) int64 {
	if m.Job == "" || m.Rate == 0 {
		return end
	}

	inst := b.state.Instance(m.Job)
	if inst == nil || inst.Budget == nil || inst.JobArray == nil {
		return end
	}

	a := inst.JobArray
	atOnce := max(1, min(a.Counts.Waiting+a.Counts.Running, a.Layout().MaxActive)) * max(1, inst.Size)
	portion := (*inst.Budget - b.openJobAccount(m.Job).Spent) / int64(atOnce)
	longestGrant := max(minPortionMS, m.Commitment.EndMS-lifetime, model.MaxAffordableMS(m.Rate, portion))
	return max(m.GrantedMS, lifetime+min(end-lifetime, longestGrant))
}

// firstGrantMS returns the time that a budget must pay for a start. While tasks of an array have reserved money, the
// next task needs minPortionMS or its max duration: with less, its grant could end
// although most of the budget is unspent. In a gang, whichever rank is placed first decides.
func (l *budget) firstGrantMS(b *Books, run *model.Run, minGrantMS int64) int64 {
	if l.job == nil || l.job.JobArray == nil || b.openJobAccount(l.job.ID).Reserved == 0 || b.findPlacedRank(run.Group) != nil {
		return minGrantMS
	}
	return max(minGrantMS, min(minPortionMS, NewDemand(0, l.job.Spec.MaxDuration).LeftMS))
}
