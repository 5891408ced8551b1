package billing

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
)

// This file predicts when budgets will run out, so that users can be warned. Besides spent money, a budget has reserved
// money, which prepays the active runs' leases (about an hour each), and committed money, which is set aside so that
// jobs can finish. A run without committed money, such as a notebook, is called open-ended.

// Shortfall describes a budget that will run out if all active runs last their max duration and no others start.
type Shortfall struct {
	Kind   string // the name used in model.BudgetUsage
	Flag   string // the CLI flag that sets the limit, or empty for a job's budget
	Level  Level
	Code   model.Code
	Title  string          // the budget's name for use in messages
	Job    *model.Instance // set only for a job's own budget
	EndsAt time.Time       // when the money runs out
	Limit  int64           // in micro-USD

	// Needed is the limit that a daily or monthly budget would need in order to cover all runs. For a budget that never
	// resets, it's the limit that would make the money last one day longer.
	Needed int64
}

// maxForecastMS is how far a forecast looks ahead.
const maxForecastMS = 365 * msPerDay

// Demand is what a run is expected to spend from now on.
type Demand struct {
	Rate   int64 // in micro-USD per hour
	LeftMS int64 // time until the run reaches its max duration
}

// NewDemand returns the demand of a run that starts now. maxDuration is in seconds, and 0 means unlimited.
func NewDemand(rate, maxDuration int64) Demand {
	return Demand{Rate: rate, LeftMS: cmp.Or(maxDuration*1000, maxForecastMS)}
}

// demandAt returns what m's run is expected to spend from the given time on.
func (m *Meter) demandAt(at time.Time) Demand {
	if m.MaxDurationMS == 0 {
		return Demand{Rate: m.Rate, LeftMS: maxForecastMS}
	}

	// The time left is the rest of the current lease, plus the part of the max duration that lies beyond the lease.
	// A run's last lease ends with a few seconds of slack, which don't count.
	restOfLease := m.Lease.PaidUntil.Sub(at).Milliseconds() - m.leaseSlackMS()
	afterLease := m.MaxDurationMS - m.leasedMS()
	return Demand{Rate: m.Rate, LeftMS: restOfLease + afterLease}
}

// ShortfallsOf returns the budgets that will run out before an active run finishes, earliest first.
func (b *Books) ShortfallsOf(run string) []Shortfall {
	m := Meters.Get(b.state, run)
	if m == nil || m.Rate == 0 {
		return nil
	}
	if m.MaxDurationMS > 0 && m.GrantedMS >= m.MaxDurationMS {
		return nil // money is already reserved for the run's whole max duration
	}

	// A job whose whole length is committed is safe from any budget that still covers its commitments. In all other
	// cases, a budget's forecast is the same for every run, so it's cached.
	fullyCommitted := m.MaxDurationMS > 0 && m.Commitment.EndMS >= m.MaxDurationMS
	forecast := func(l *budget, w *model.Workspace) *Shortfall {
		if fullyCommitted && l.coversCommitments(b) {
			return nil
		}
		s, ok := b.forecasts[*l]
		if !ok {
			s = l.forecast(b, w, nil /* demands */)
			b.forecasts[*l] = s
		}
		return s
	}
	shortfalls := b.shortfalls(m.Workspace, m.User, m.Job, m.demandAt(b.at).LeftMS, forecast)

	// Whatever happens to the budgets, the run keeps the time that it has reserved.
	for i := range shortfalls {
		if shortfalls[i].EndsAt.Before(m.reservedUntil()) {
			shortfalls[i].EndsAt = m.reservedUntil()
		}
	}
	return shortfalls
}

// coversCommitments reports whether the budget still covers the money that it has set aside for jobs today and
// tomorrow. That can stop being true when its limit is lowered.
func (l *budget) coversCommitments(b *Books) bool {
	today := model.DayOf(b.at)
	return l.left(b, today) >= 0 && l.left(b, today+1) >= 0
}

// ShortfallsWith returns the budgets that would run out before a user's new run finishes, earliest first.
func (b *Books) ShortfallsWith(workspace, user string, added Demand) []Shortfall {
	return b.shortfalls(workspace, user, "" /* job */, added.LeftMS, func(l *budget, w *model.Workspace) *Shortfall {
		return l.forecast(b, w, []Demand{added})
	})
}

// shortfalls calls forecast for each of a user's budgets, and returns the ones that run out within withinMS.
func (b *Books) shortfalls(
	workspace, user, job string,
	withinMS int64,
	forecast func(*budget, *model.Workspace) *Shortfall,
) (found []Shortfall) {
	w := b.budgetScope(workspace, user).workspace
	budgets := b.budgetsOf(workspace, user, job)
	for i := range budgets {
		s := forecast(&budgets[i], w)
		if s != nil && s.EndsAt.Sub(b.at) < millis(withinMS) {
			found = append(found, *s)
		}
	}

	slices.SortStableFunc(found, func(x, y Shortfall) int { return x.EndsAt.Compare(y.EndsAt) })
	return found
}

// budgetOutlook is the input to a budget's forecast: the money used so far, and the runs that will spend the rest.
//
// Reserved money that prepays future time is counted as still available, because the runs' demands start now and so
// include that time. For example, if $10 is spent and $2 is reserved for the coming hour, used is $10.
type budgetOutlook struct {
	used    int64    // in micro-USD
	demands []Demand // of all runs

	// Open-ended runs can't spend committed money, so they're also tracked separately.
	openEnded        []Demand
	leftForOpenEnded int64 // in micro-USD
}

// outlook returns the outlook for the budget's active runs, plus the added runs, which count as open-ended. reset is
// the time in ms from now at which the budget's current period ends.
func (l *budget) outlook(b *Books, added []Demand, reset int64) budgetOutlook {
	day := model.DayOf(b.at)
	spent, reserved := l.used(b, day)
	o := budgetOutlook{
		used:             spent + reserved,
		demands:          added,
		openEnded:        slices.Clone(added),
		leftForOpenEnded: l.left(b, day),
	}

	for m := range b.activeMeters(l.workspace) {
		if m.Rate == 0 || !l.covers(m.Workspace, m.User, m.Job) {
			continue
		}

		prepaidMS := m.reservedUntil().Sub(b.at).Milliseconds()
		if l.period != forever {
			prepaidMS = min(prepaidMS, reset)
		}
		prepaid := model.Cost(m.Rate, prepaidMS)
		demand := m.demandAt(b.at)

		o.used -= prepaid
		o.demands = append(o.demands, demand)
		if m.Commitment.isOpenEnded() {
			o.openEnded = append(o.openEnded, demand)
			o.leftForOpenEnded += prepaid
		}
	}
	return o
}

// forecast predicts when the budget will run out, given its active runs and the demands of any added runs. It returns
// nil if the budget will last.
func (l *budget) forecast(b *Books, w *model.Workspace, added []Demand) *Shortfall {
	day := model.DayOf(b.at)
	_, next := l.period.bounds(day)
	_, afterNext := l.period.bounds(next)

	// All times are in ms from now. The current period ends at reset, and the following one at nextReset.
	reset := next.Start().Sub(b.at).Milliseconds()
	nextReset := afterNext.Start().Sub(b.at).Milliseconds()

	// Find when the money runs out, assuming that the budget doesn't reset.
	o := l.outlook(b, added, reset)
	end := usedUpAfter(o.demands, 0 /* from */, l.limit-o.used)
	if l.committedSum(b, day).Amount > 0 {
		// Money is set aside for jobs, so the open-ended runs may run out sooner.
		end = min(end, usedUpAfter(o.openEnded, 0 /* from */, o.leftForOpenEnded))
	}

	s := &Shortfall{
		Kind:  l.kind,
		Flag:  l.flag,
		Level: l.level,
		Code:  l.code,
		Title: l.title(w),
		Job:   l.job,
		Limit: l.limit,
	}

	if l.period == forever {
		s.Needed = o.used + costBetween(o.demands, 0, end+msPerDay)
	} else {
		neededThisPeriod := o.used + costBetween(o.demands, 0, reset)
		neededNextPeriod := costBetween(o.demands, reset, nextReset)
		s.Needed = max(neededThisPeriod, neededNextPeriod)

		// A daily or monthly budget is short only if it runs out in this period or the next.
		if end >= reset {
			// The money lasts until the budget resets, so look at the next period.
			end = usedUpAfter(o.demands, reset, l.limit)
		}
		if end >= nextReset {
			return nil
		}
	}
	if end >= maxForecastMS {
		return nil
	}

	s.EndsAt = b.at.Add(millis(end))
	return s
}

// usedUpAfter returns the time at which the demands will have spent all of money, if they start drawing on it at the
// time from. Both times are in ms from now. It returns maxForecastMS if the money lasts. It sorts demands in place.
func usedUpAfter(demands []Demand, from, money int64) int64 {
	slices.SortFunc(demands, func(x, y Demand) int { return cmp.Compare(x.LeftMS, y.LeftMS) })
	var rate int64
	for _, d := range demands {
		rate += d.Rate
	}

	// The combined rate drops each time a run finishes, so go from one finish to the next.
	for _, d := range demands {
		interval := d.LeftMS - from
		if interval > 0 && rate > 0 {
			if paid := model.MaxAffordableMS(rate, money); paid < interval {
				return from + paid
			}
			money -= model.Cost(rate, interval)
			from = d.LeftMS
		}
		rate -= d.Rate
	}
	return maxForecastMS
}

// costBetween returns what the demands cost between two times, given in ms from now. It's capped at model.MaxMoney.
func costBetween(demands []Demand, from, to int64) (cost int64) {
	for _, d := range demands {
		ms := max(0, min(to, d.LeftMS)-from)
		cost = min(cost+model.Cost(d.Rate, ms), model.MaxMoney)
	}
	return cost
}
