package billing

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
)

// Shortfall is a budget that will be used up, if all active runs go on to their max duration and no other run starts.
type Shortfall struct {
	Kind   string // as in model.BudgetUsage
	Flag   string // of the limit in model.Limits; empty for a job
	Level  Level
	Code   model.Code
	Title  string
	Job    *model.Instance // the job that has the budget; nil for other kinds
	EndsAt time.Time
	Limit  int64
	// Needed is the limit with which a daily or monthly budget would pay for all runs. For a budget that never begins
	// again, it is the limit that would pay for one more day.
	Needed int64
}

// maxForecastMS is how far a forecast looks ahead.
const maxForecastMS = 365 * msPerDay

// Demand is the expected further spending of a run.
type Demand struct {
	Rate   int64 // micro-USD an hour
	LeftMS int64 // from now to the end of the max duration
}

// NewDemand returns the demand of a run that starts now. maxDuration is in seconds; 0: unlimited.
func NewDemand(rate, maxDuration int64) Demand {
	return Demand{rate, cmp.Or(maxDuration*1000, maxForecastMS)}
}

func (m *Meter) demandAt(at time.Time) Demand {
	if m.MaxDurationMS == 0 {
		return Demand{m.Rate, maxForecastMS}
	}
	return Demand{m.Rate, m.MaxDurationMS - m.leasedMS() - m.leaseSlackMS() + m.Lease.PaidUntil.Sub(at).Milliseconds()}
}

// ShortfallsOf returns the budgets that will end an active run, the earliest first.
func (b *Books) ShortfallsOf(run string) []Shortfall {
	m := Meters.Get(b.state, run)
	if m == nil || m.Rate == 0 || m.MaxDurationMS > 0 && m.GrantedMS >= m.MaxDurationMS {
		return nil
	}

	all := b.shortfalls(m.Workspace, m.User, m.Job, m.demandAt(b.at).LeftMS, func(l *budget, w *model.Workspace) *Shortfall {
		if m.MaxDurationMS > 0 && m.Commitment.EndMS >= m.MaxDurationMS && l.keepsCommitments(b) {
			return nil
		}
		s, known := b.forecasts[*l]
		if !known {
			s = l.forecast(b, w, nil)
			b.forecasts[*l] = s
		}
		return s
	})

	for i := range all {
		if all[i].EndsAt.Before(m.reservedUntil()) { // the run keeps the time that is reserved
			all[i].EndsAt = m.reservedUntil()
		}
	}
	return all
}

// keepsCommitments is false if a budget was lowered below its commitments of today or tomorrow. A commitment is money
// that is kept for a job, so that the job can finish.
func (l *budget) keepsCommitments(b *Books) bool {
	today := model.DayOf(b.at)
	return l.left(b, today) >= 0 && l.left(b, today+1) >= 0
}

// ShortfallsWith returns the budgets that would end a new run of a user, the earliest first.
func (b *Books) ShortfallsWith(workspace, user string, added Demand) []Shortfall {
	return b.shortfalls(workspace, user, "", added.LeftMS, func(l *budget, w *model.Workspace) *Shortfall {
		return l.forecast(b, w, []Demand{added})
	})
}

// shortfalls returns the budgets of a user that are used up within a time.
func (b *Books) shortfalls(workspace, user, job string, withinMS int64, forecast func(*budget, *model.Workspace) *Shortfall) (all []Shortfall) {
	w := b.budgetScope(workspace, user).workspace
	budgets := b.budgetsOf(workspace, user, job)
	for i := range budgets {
		if s := forecast(&budgets[i], w); s != nil && s.EndsAt.Sub(b.at) < millis(withinMS) {
			all = append(all, *s)
		}
	}
	slices.SortStableFunc(all, func(x, y Shortfall) int { return x.EndsAt.Compare(y.EndsAt) })
	return all
}

// forecast returns when a budget is used up by its active runs and by more demands; nil: never. The money that is
// reserved for the active runs pays them until the end of their leases, and the free money after that.
func (l *budget) forecast(b *Books, w *model.Workspace, demands []Demand) *Shortfall {
	day := model.DayOf(b.at)
	_, next := l.period.around(day)
	_, afterNext := l.period.around(next)

	// All times are in ms from now. The present period of the budget ends at reset, and the next period at nextReset.
	reset := next.Start().Sub(b.at).Milliseconds()
	nextReset := afterNext.Start().Sub(b.at).Milliseconds()
	spent, reserved := l.used(b, day)
	open, forOpen := slices.Clone(demands), l.left(b, day) // the runs without a commitment, and their money
	used := spent + reserved                               // the loop subtracts the money that is reserved for the future
	for m := range b.activeMeters(l.workspace) {
		if m.Rate == 0 || !l.covers(m.Workspace, m.User, m.Job) {
			continue
		}

		paid := m.reservedUntil().Sub(b.at).Milliseconds()
		if l.period != forever {
			paid = min(paid, reset)
		}

		used -= model.Cost(m.Rate, paid)
		demands = append(demands, m.demandAt(b.at))
		if m.Commitment.EndMS == 0 {
			open, forOpen = append(open, m.demandAt(b.at)), forOpen+model.Cost(m.Rate, paid)
		}
	}

	end := usedUpAfter(demands, 0, l.limit-used)
	if l.committedSum(b, day).Amount > 0 { // money is kept for jobs, so the other runs may end earlier
		end = min(end, usedUpAfter(open, 0, forOpen))
	}

	s := &Shortfall{
		Kind:   l.kind,
		Flag:   l.flag,
		Level:  l.level,
		Code:   l.code,
		Title:  l.title(w),
		Job:    l.job,
		Limit:  l.limit,
		Needed: used + costBetween(demands, 0, end+msPerDay),
	}

	if l.period != forever {
		s.Needed = max(used+costBetween(demands, 0, reset), costBetween(demands, reset, nextReset))
		if end >= reset { // the budget starts again
			end = usedUpAfter(demands, reset, l.limit)
		}
	}

	if end >= maxForecastMS || l.period != forever && end >= nextReset {
		return nil
	}

	s.EndsAt = b.at.Add(millis(end))
	return s
}

// usedUpAfter returns when demands have used an amount of money that pays from a time on. Both
// times are in ms from now. The result is maxForecastMS if the money is enough.
func usedUpAfter(demands []Demand, from, money int64) int64 {
	slices.SortFunc(demands, func(x, y Demand) int { return cmp.Compare(x.LeftMS, y.LeftMS) })
	var rate int64
	for _, d := range demands {
		rate += d.Rate
	}

	for _, d := range demands {
		if span := d.LeftMS - from; span > 0 && rate > 0 {
			if paid := model.MaxAffordableMS(rate, money); paid < span {
				return from + paid
			}
			from, money = d.LeftMS, money-model.Cost(rate, span)
		}
		rate -= d.Rate
	}
	return maxForecastMS
}

// costBetween returns the cost of demands between two times in ms from now, at most model.MaxMoney.
func costBetween(demands []Demand, from, to int64) (cost int64) {
	for _, d := range demands {
		cost = min(cost+model.Cost(d.Rate, max(0, min(to, d.LeftMS)-from)), model.MaxMoney)
	}
	return cost
}
