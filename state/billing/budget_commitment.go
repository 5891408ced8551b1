package billing

import (
	"cmp"
	"maps"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// The lifetime of a run has three parts: charged (to ChargedMS), reserved by its lease (to GrantedMS), and for a job,
// committed (to Commitment.EndMS). A run without a commitment, such as a notebook, is "open-ended". The sums by budget and
// period save each admission from reading all active runs.

// Commitment is the time that the budgets keep for a job beyond its lease, so that the job can finish. Other runs can't
// reserve the money for this time. budget_funding.go decides about commitments.
type Commitment struct {
	EndMS int64 `cbor:"1,keyasint,omitempty"` // lifetime until which money is kept; 0: the run is open-ended
	// CommittedSums contains the cost of the lifetime from FromMS to EndMS. StartedAtMS, the Unix time of the run's
	// start, decides on which days this cost falls; 0: the run isn't in the sums.
	FromMS      int64 `cbor:"3,keyasint,omitempty"`
	StartedAtMS int64 `cbor:"4,keyasint,omitempty"`
}

// CommittedSum is the sum of the commitments in one period of one budget. The rates of the active runs belong to no
// period, so only the budget's row for day 0 has them.
type CommittedSum struct {
	Of          SumKey `cbor:"1,keyasint"`
	Amount      int64  `cbor:"2,keyasint,omitempty"` // micro-USD
	OpenRate    int64  `cbor:"3,keyasint,omitempty"` // of the open-ended runs, in micro-USD an hour
	JobRate     int64  `cbor:"4,keyasint,omitempty"` // of all jobs
	OpenJobRate int64  `cbor:"5,keyasint,omitempty"` // of the open-ended jobs
}

// SumKey names one period of one budget.
type SumKey struct {
	Kind      string    `cbor:"1,keyasint"`
	Workspace string    `cbor:"2,keyasint,omitempty"`
	Holder    string    `cbor:"3,keyasint,omitempty"` // a user or a job
	FirstDay  model.Day `cbor:"4,keyasint,omitempty"`
}

func (k SumKey) compare(o SumKey) int {
	return cmp.Or(cmp.Compare(k.Kind, o.Kind), cmp.Compare(k.Workspace, o.Workspace), cmp.Compare(k.Holder, o.Holder),
		cmp.Compare(k.FirstDay, o.FirstDay))
}

// CommittedSums has the sums that aren't zero.
var CommittedSums = memdb.NewTable("commitments", func(s *CommittedSum) []byte {
	return memdb.Key(s.Of.Kind, s.Of.Workspace, s.Of.Holder, DayKey(s.Of.FirstDay))
})

// committedSum returns the sum of the period that contains a day.
func (l *budget) committedSum(b *Books, day model.Day) *CommittedSum {
	k := SumKey{Kind: l.kind, Workspace: l.workspace, Holder: l.user}
	k.FirstDay, _ = l.period.around(day)
	if l.job != nil {
		k.Holder = l.job.ID
	}
	return openRow(b, b.committed, k, CommittedSums, CommittedSum{Of: k})
}

// activeRates returns the row with the rates of the active runs under a budget.
func (l *budget) activeRates(b *Books) *CommittedSum { return l.committedSum(b, 0) }

func (b *Books) flushCommittedSums() {
	for _, k := range slices.SortedFunc(maps.Keys(b.committed), SumKey.compare) {
		s := b.committed[k]
		empty := &CommittedSum{Of: k}
		switch old := cmp.Or(CommittedSums.Get(b.state, "id", CommittedSums.Indexes[0].Key(s)), empty); *s {
		case *old:
		case *empty:
			CommittedSums.Delete(b.out, s)
		default:
			CommittedSums.Put(b.out, s)
		}
	}
}

// countCommitment adds a run to the sums (sign 1), or removes the run (sign -1). Budgets that aren't set have sums too,
// because they may be set later.
func (b *Books) countCommitment(m *Meter, sign int64) {
	if m.Commitment.StartedAtMS == 0 {
		return
	}
	for _, k := range budgetKinds {
		l, _ := k.budgetOf(b.state, b.budgetScope(m.Workspace, m.User).workspace, m.User)
		l.countCommitment(b, m, sign)
	}
	if m.Job != "" {
		l := budget{budgetKind: jobKind, workspace: m.Workspace, job: &model.Instance{ID: m.Job}}
		l.countCommitment(b, m, sign)
	}
}

func (l *budget) countCommitment(b *Books, m *Meter, sign int64) {
	c := m.Commitment
	active := l.activeRates(b)
	if c.EndMS == 0 {
		active.OpenRate += sign * m.Rate
	}
	if m.Kind == model.KindJob {
		active.JobRate += sign * m.Rate
	}
	if m.Kind == model.KindJob && c.EndMS == 0 {
		active.OpenJobRate += sign * m.Rate
	}

	s := span{to: c.EndMS, startedAtMS: c.StartedAtMS}
	for from := c.FromMS; from < s.to; {
		day, end := s.segment(from)
		l.committedSum(b, day).Amount += sign * m.Cost(from, end)
		from = end
	}
}

// updateCommitment limits the commitment of a run to the time between the end of its lease and its max duration. A job
// that has outlived its commitment is open-ended.
func (b *Books) updateCommitment(m *Meter, startedAtMS int64) {
	c := &m.Commitment
	if c.EndMS == 0 && (c.StartedAtMS != 0 || !b.isLimited(m)) {
		return
	}

	b.countCommitment(m, -1)
	c.FromMS = m.GrantedMS
	c.EndMS = min(c.EndMS, cmp.Or(m.MaxDurationMS, c.EndMS))
	c.StartedAtMS = startedAtMS
	if m.ChargedMS > c.EndMS {
		c.EndMS = 0
	}
	b.countCommitment(m, 1)
}

// extendCommitment adds ms to the commitment of a job, if the job has one and all budgets pay for the added time.
func (b *Books) extendCommitment(m *Meter, ms int64) {
	c := &m.Commitment
	if c.EndMS == 0 || ms <= 0 {
		return
	}

	end := min(c.EndMS+ms, m.ChargedMS+maxCommitmentMS)
	added := span{
		rate:                m.Rate,
		from:                min(end, max(c.EndMS, m.GrantedMS)),
		to:                  end,
		startedAtMS:         c.StartedAtMS,
		sparesOpenEndedRuns: true,
	}

	if _, short := b.affordableUntil(b.budgetsOf(m.Workspace, m.User, m.Job), added, end); short == nil {
		b.countCommitment(m, -1)
		c.EndMS = end
		b.countCommitment(m, 1)
	}
}

// costOfOpenEndedRuns returns what the open-ended runs will cost beside a job, in the budget's period that contains a
// day. Their leases have paid for about the next hour, so the cost begins after that. It ends with the job, but at most a
// day from now. Open-ended jobs count for at least assumedLengthMS.
func (l *budget) costOfOpenEndedRuns(b *Books, day model.Day, job span) int64 {
	now := b.at.UnixMilli()
	from := now + msPerHour
	to := now + msPerDay
	if first, next := l.period.around(day); l.period != forever {
		from, to = max(from, first.StartMS()), min(to, next.StartMS())
	}
	active := l.activeRates(b)
	end := job.startedAtMS + job.to
	return model.Cost(active.OpenRate-active.OpenJobRate, min(to, end)-from) +
		model.Cost(active.OpenJobRate, min(to, max(end, now+assumedLengthMS))-from)
}
