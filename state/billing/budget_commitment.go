package billing

import (
	"cmp"
	"maps"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// A commitment is money that the budgets set aside so that a running job can finish. A run without a commitment, such
// as a notebook, is called open-ended.
//
// Positions within a run are given as its lifetime, which is its billable time in ms (see Meter). A lease is the time
// that the run has been granted in advance.
//
//	0 ---- paid ---- Meter.ChargedMS ---- leased ---- Meter.GrantedMS ---- committed ---- Commitment.EndMS
//
// Commitments are summed by budget and period, so that admission doesn't have to read every active run.

// Commitment is the time beyond a job's lease that the budgets set money aside for, so that the job can finish. Other
// runs can't reserve that money. planCommitment decides which jobs get one.
type Commitment struct {
	// EndMS is the lifetime up to which money is set aside, or 0 if the run is open-ended.
	EndMS int64 `cbor:"1,keyasint,omitempty"`

	// FromMS is the lifetime at which the commitment starts. CommittedSums includes the cost from there to EndMS.
	FromMS int64 `cbor:"3,keyasint,omitempty"`

	// StartedAtMS is the Unix time at which the run started. It's used to work out which days the cost falls on. It's
	// 0 if the run isn't counted in CommittedSums.
	StartedAtMS int64 `cbor:"4,keyasint,omitempty"`
}

// isOpenEnded reports whether no money is set aside for the run to finish.
func (c Commitment) isOpenEnded() bool { return c.EndMS == 0 }

// isCounted reports whether the run is included in CommittedSums.
func (c Commitment) isCounted() bool { return c.StartedAtMS != 0 }

// CommittedSum is the total of the commitments in one period of one budget.
type CommittedSum struct {
	Of     SumKey `cbor:"1,keyasint"`
	Amount int64  `cbor:"2,keyasint,omitempty"` // in micro-USD

	// The combined rates of the active runs, in micro-USD per hour. Rates don't belong to a period, so they're stored
	// only in the budget's row with FirstDay 0. An open-ended job counts toward all three.
	OpenRate    int64 `cbor:"3,keyasint,omitempty"` // all open-ended runs
	JobRate     int64 `cbor:"4,keyasint,omitempty"` // all jobs
	OpenJobRate int64 `cbor:"5,keyasint,omitempty"` // open-ended jobs
}

// SumKey identifies one period of one budget.
type SumKey struct {
	Kind      string    `cbor:"1,keyasint"`
	Workspace string    `cbor:"2,keyasint,omitempty"`
	Holder    string    `cbor:"3,keyasint,omitempty"` // a user or a job
	FirstDay  model.Day `cbor:"4,keyasint,omitempty"`
}

func (k SumKey) compare(o SumKey) int {
	return cmp.Or(
		cmp.Compare(k.Kind, o.Kind),
		cmp.Compare(k.Workspace, o.Workspace),
		cmp.Compare(k.Holder, o.Holder),
		cmp.Compare(k.FirstDay, o.FirstDay),
	)
}

// CommittedSums is the table of commitment totals. Rows that drop to zero are deleted.
var CommittedSums = memdb.NewTable("commitments", func(s *CommittedSum) []byte {
	return memdb.Key(s.Of.Kind, s.Of.Workspace, s.Of.Holder, DayKey(s.Of.FirstDay))
})

// committedSum returns the row that sums the budget's commitments in the period that contains day. The row is a copy
// cached in b, which the caller can modify. flushCommittedSums stores it.
func (l *budget) committedSum(b *Books, day model.Day) *CommittedSum {
	k := SumKey{Kind: l.kind, Workspace: l.workspace, Holder: l.user}
	k.FirstDay, _ = l.period.bounds(day)
	if l.job != nil {
		k.Holder = l.job.ID
	}
	return openRow(b, b.committed, k, CommittedSums, CommittedSum{Of: k})
}

// activeRates returns the row that holds the rates of the budget's active runs.
func (l *budget) activeRates(b *Books) *CommittedSum { return l.committedSum(b, 0 /* day */) }

// flushCommittedSums writes the sums that have changed, and deletes those that have dropped to zero.
func (b *Books) flushCommittedSums() {
	for _, k := range slices.SortedFunc(maps.Keys(b.committed), SumKey.compare) {
		sum := b.committed[k]
		empty := CommittedSum{Of: k}
		old := empty
		if stored := CommittedSums.Get(b.state, "id", CommittedSums.Indexes[0].Key(sum)); stored != nil {
			old = *stored
		}
		if *sum == old {
			continue
		}

		if *sum == empty {
			CommittedSums.Delete(b.out, sum)
		} else {
			CommittedSums.Put(b.out, sum)
		}
	}
}

// countCommitment adds m's run to the sums if sign is 1, and removes it if sign is -1. Sums are kept even for budgets
// without a limit, because one may be set later.
func (b *Books) countCommitment(m *Meter, sign int64) {
	if !m.Commitment.isCounted() {
		return
	}

	workspace := b.budgetScope(m.Workspace, m.User).workspace
	for _, k := range budgetKinds {
		l, _ := k.budgetOf(b.state, workspace, m.User)
		l.countCommitment(b, m, sign)
	}
	if m.Job != "" {
		l := budget{budgetKind: jobKind, workspace: m.Workspace, job: &model.Instance{ID: m.Job}}
		l.countCommitment(b, m, sign)
	}
}

// countCommitment is Books.countCommitment for a single budget.
func (l *budget) countCommitment(b *Books, m *Meter, sign int64) {
	c := m.Commitment
	openEnded := c.isOpenEnded()

	active := l.activeRates(b)
	if openEnded {
		active.OpenRate += sign * m.Rate
	}
	if m.Kind == model.KindJob {
		active.JobRate += sign * m.Rate
	}
	if m.Kind == model.KindJob && openEnded {
		active.OpenJobRate += sign * m.Rate
	}

	// Add the committed cost to the periods that it falls in, day by day.
	committed := span{to: c.EndMS, startedAtMS: c.StartedAtMS}
	for from := c.FromMS; from < c.EndMS; {
		day, end := committed.segment(from) // the part of the commitment on one day
		l.committedSum(b, day).Amount += sign * m.Cost(from, end)
		from = end
	}
}

// updateCommitment trims a run's commitment to the time between GrantedMS and the run's max duration, and updates the
// sums. A job that has outlived its commitment becomes open-ended. startedAtMS is the Unix time at which the run
// started.
func (b *Books) updateCommitment(m *Meter, startedAtMS int64) {
	c := &m.Commitment

	// An open-ended run has nothing to trim. Only its rate goes into the sums, once, and only if a budget limits it.
	if c.isOpenEnded() {
		needsCounting := !c.isCounted() && b.isLimited(m)
		if !needsCounting {
			return
		}
	}

	// Take the run out of the sums while its commitment changes.
	b.countCommitment(m, -1 /* sign */)
	c.FromMS = m.GrantedMS
	c.StartedAtMS = startedAtMS
	if m.MaxDurationMS != 0 {
		c.EndMS = min(c.EndMS, m.MaxDurationMS)
	}
	if m.ChargedMS > c.EndMS {
		c.EndMS = 0 // the job has outlived its commitment
	}
	b.countCommitment(m, 1 /* sign */)
}

// extendCommitment adds ms to a job's commitment, if it has one and every budget can pay for the extra time.
func (b *Books) extendCommitment(m *Meter, ms int64) {
	c := &m.Commitment
	if c.isOpenEnded() || ms <= 0 {
		return
	}

	// Check that the budgets can pay for the added time, which starts after whatever is already committed or leased.
	end := min(c.EndMS+ms, m.ChargedMS+maxCommitmentMS)
	alreadyCoveredUntil := max(c.EndMS, m.GrantedMS)
	added := span{
		rate:                    m.Rate,
		from:                    min(end, alreadyCoveredUntil),
		to:                      end,
		startedAtMS:             c.StartedAtMS,
		leavesMoneyForOpenEnded: true,
	}
	budgets := b.budgetsOf(m.Workspace, m.User, m.Job)
	if _, shortBudget := b.affordableUntil(budgets, added, end); shortBudget != nil {
		return
	}

	// Take the run out of the sums while its commitment changes.
	b.countCommitment(m, -1 /* sign */)
	c.EndMS = end
	b.countCommitment(m, 1 /* sign */)
}

// costOfOpenEndedRuns estimates what the open-ended runs will cost while a new job runs for the span newJob. It counts
// only the budget period that contains day.
func (l *budget) costOfOpenEndedRuns(b *Books, day model.Day, newJob span) int64 {
	// Choose the window to estimate, in Unix ms. The runs' leases already cover about an hour, so it starts an hour
	// from now. It looks at most a day ahead, and stays within the period.
	now := b.at.UnixMilli()
	from := now + msPerHour
	to := now + msPerDay
	if l.period != forever {
		first, next := l.period.bounds(day)
		from = max(from, first.StartMS())
		to = min(to, next.StartMS())
	}

	// Count every open-ended run until the new job ends. Those that are jobs count for at least assumedLengthMS.
	newJobEnd := newJob.startedAtMS + newJob.to
	openJobsEnd := max(newJobEnd, now+assumedLengthMS)

	active := l.activeRates(b)
	costOfOpenJobs := model.Cost(active.OpenJobRate, min(to, openJobsEnd)-from)
	costOfOthers := model.Cost(active.OpenRate-active.OpenJobRate, min(to, newJobEnd)-from)
	return costOfOpenJobs + costOfOthers
}
