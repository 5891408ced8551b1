package billing

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// Usage returns a usage report. It sums the ledger, which records each run's cost per day, and groups and sorts the
// sums by the dimensions in q.By. Hourly sums don't include old runs that have been deleted from the state.
func (b *Books) Usage(q model.UsageQuery) []model.UsageRow {
	groups := map[string]*model.UsageRow{}

	// add adds u to its group's sum, unless the query filters it out.
	add := func(u *Usage) {
		if !matchesQuery(u, &q) {
			return
		}

		row, key := newUsageRow(u, q.By)
		sum := groups[key]
		if sum == nil {
			sum = &row
			groups[key] = sum
		}

		sum.Spent += u.Spent
		sum.MS += u.MS
		sum.GPUMS += u.GPUMS
		sum.Runs += u.Runs
		sum.PromptTokens += u.PromptTokens
		sum.CompletionTokens += u.CompletionTokens
		sum.IdleGPUMS += u.IdleGPUMS
		sum.IdleSpent += u.IdleSpent
		sum.BrokenGPUMS += u.BrokenGPUMS
	}

	// The stored sums are daily, so hourly usage has to be computed from the ledger entries. Daily usage is the stored
	// sums plus each active run's open entry: its latest charges, which are still in its meter.
	if slices.Contains(q.By, "hour") {
		for e := range b.Ledger(q.Workspace, q.Since, q.Until) {
			for u := range hourlyUsage(e, b.state.Run(e.Run)) {
				add(u)
			}
		}
	} else {
		for u := range UsageSums.Scan(b.state, "id", workspacePrefix(q.Workspace)...) {
			add(u)
		}
		for m := range memdb.Filter(b.activeMeters(q.Workspace), (*Meter).hasOpenEntry) {
			add(m.openEntryUsage())
		}
	}

	rows := make([]model.UsageRow, 0, len(groups))
	for _, k := range slices.Sorted(maps.Keys(groups)) {
		rows = append(rows, *groups[k])
	}
	return rows
}

// matchesQuery reports whether u passes q's filters.
func matchesQuery(u *Usage, q *model.UsageQuery) bool {
	if q.Since != 0 && u.Day < q.Since {
		return false
	}
	if q.Until != 0 && u.Day > q.Until {
		return false
	}
	if q.Includes != nil && !q.Includes(u.Workspace) {
		return false
	}
	return q.User == "" || u.User == q.User
}

// newUsageRow returns an empty row for the group that u belongs to, along with the group's sort key. Only the fields
// for the dimensions in the list by are filled in.
func newUsageRow(u *Usage, by []string) (row model.UsageRow, key string) {
	var parts []any
	for _, dimension := range by {
		switch dimension {
		case "workspace":
			row.Workspace = u.Workspace
			parts = append(parts, u.Workspace)
		case "user":
			row.User = u.User
			parts = append(parts, u.User)
		case "project":
			row.Project = u.Project
			parts = append(parts, u.Project)
		case "day":
			row.Day = &u.Day
			parts = append(parts, DayKey(u.Day))
		case "hour":
			row.Hour = u.hour
			parts = append(parts, uint64(u.hour.Unix())) // #nosec G115 -- no hour is before 1970
		case "gpu_type":
			row.GPUType = u.GPUType
			parts = append(parts, u.GPUType)
		case "model":
			row.Model = u.Model
			parts = append(parts, u.Model)
		}
	}
	return row, string(memdb.Key(parts...))
}

// hourlyUsage splits one of run's ledger entries into the hours in which the time was used. All the hours fall on the
// entry's day, and their costs add up to the entry's cost.
func hourlyUsage(e *model.LedgerEntry, run *model.Run) iter.Seq[*Usage] {
	// Only entries for calls to a model or tool, made from outside the cluster, have Model set. Those calls have no
	// times, so they're assigned to the first hour of the day.
	if e.Model != "" {
		return func(yield func(*Usage) bool) {
			yield(&Usage{
				Workspace:        e.Workspace,
				Day:              e.Day,
				User:             e.User,
				Project:          e.Project,
				Spent:            e.Amount,
				Model:            e.Model,
				PromptTokens:     e.PromptTokens,
				CompletionTokens: e.CompletionTokens,
				hour:             time.UnixMilli(e.Day.StartMS()).UTC(),
			})
		}
	}

	var gpuMilli int64
	for _, d := range run.Devices {
		gpuMilli += int64(d.Milli)
	}

	return func(yield func(*Usage) bool) {
		// from and to are positions in the run's lifetime, which is its billable time in ms. The entry covers the e.MS
		// that end at e.ChargedThrough. Cut that range at each full hour, and yield one Usage per piece.
		from := e.ChargedThrough - e.MS
		offset := lifetimeToUnixOffset(e, run)
		amountLeft := e.Amount
		for from < e.ChargedThrough {
			hour := (offset + from) / msPerHour // in hours since 1970
			endOfHour := (hour+1)*msPerHour - offset
			to := min(e.ChargedThrough, endOfHour)

			cost := amountLeft // the last hour gets whatever remains
			if to < e.ChargedThrough {
				cost = min(amountLeft, model.Cost(e.Rate, to)-model.Cost(e.Rate, from))
			}

			idleBefore := idleUntil(e, from)
			idleAfter := idleUntil(e, to)
			u := &Usage{
				Workspace: e.Workspace,
				Day:       e.Day,
				User:      e.User,
				Project:   e.Project,
				GPUType:   e.GPUType,
				Spent:     cost,
				MS:        to - from,
				GPUMS:     GPUTime(to-from, gpuMilli),
				Runs:      1,
				hour:      time.UnixMilli(hour * msPerHour).UTC(),
				IdleGPUMS: GPUTime(idleAfter, gpuMilli) - GPUTime(idleBefore, gpuMilli),
				IdleSpent: model.Cost(e.Rate, idleAfter) - model.Cost(e.Rate, idleBefore),
			}
			if !yield(u) {
				return
			}

			from = to
			amountLeft -= cost
		}
	}
}

// lifetimeToUnixOffset returns the number to add to a position in run's lifetime, within entry e, to get Unix time in
// ms.
func lifetimeToUnixOffset(e *model.LedgerEntry, run *model.Run) int64 {
	// The lifetime begins with the billable part of startup, before the run's recorded start.
	runStart := cmp.Or(run.Times.Running, run.Times.Ended, run.Times.Assigned)
	chargedBefore := e.ChargedThrough - e.MS
	entryStart := runStart.UnixMilli() - run.Unused.StartupMS + chargedBefore

	// The recorded start comes from the node's report, so it's a little later than the actual start. If that error
	// pushes the entry outside its day, move the entry back in.
	latestStart := (e.Day + 1).StartMS() - e.MS
	entryStart = max(e.Day.StartMS(), min(entryStart, latestStart))
	return entryStart - chargedBefore
}

// idleUntil returns how much of e's idle time falls before the given point in the run's lifetime. It assumes that the
// idle time is spread evenly over the entry.
func idleUntil(e *model.LedgerEntry, lifetime int64) int64 {
	entryStart := e.ChargedThrough - e.MS
	return e.Unused.IdleMS * (lifetime - entryStart) / e.MS
}
