package state

import (
	"fmt"
	"maps"
	"slices"

	"berth/model"
	"berth/state/billing"
)

// usageFollows requires that the usage of a day changes by the same amounts as the ledger.
// Entries that history deletes stay in the usage.
func usageFollows(before, after View, cmd Command) error {
	if unchanged(before, after, billing.UsageSums.Name) && unchanged(before, after, billing.Ledger.Name) {
		return nil
	}
	rise := map[billing.Usage]billing.Usage{}
	add := func(u billing.Usage, sign int64) {
		k := billing.Usage{Workspace: u.Workspace, Day: u.Day, User: u.User, Project: u.Project, GPUType: u.GPUType, Model: u.Model}
		sum := rise[k]
		sum.Spent += sign * u.Spent
		sum.MS += sign * u.MS
		sum.GPUMS += sign * u.GPUMS
		sum.Runs += sign * u.Runs
		sum.PromptTokens += sign * u.PromptTokens
		sum.CompletionTokens += sign * u.CompletionTokens
		sum.IdleGPUMS += sign * u.IdleGPUMS
		sum.IdleSpent += sign * u.IdleSpent
		sum.BrokenGPUMS += sign * u.BrokenGPUMS
		rise[k] = sum
	}
	for old, u := range changes(before, after, billing.UsageSums) {
		if u == nil {
			return fmt.Errorf("I5: the usage %+v is gone", old)
		}
		add(*u, -1)
		if old != nil {
			add(*old, 1)
		}
	}
	_, folds := cmd.(*FoldHistory)
	for old, e := range changes(before, after, billing.Ledger) {
		if e == nil && folds {
			continue
		}
		if old != nil {
			add(usageOfRow(before, old), -1)
		}
		if e != nil {
			add(usageOfRow(after, e), 1)
		}
	}
	for k, n := range rise {
		if n != (billing.Usage{}) {
			return fmt.Errorf("I5: %T: the usage of %+v is off by %+v of what the ledger says", cmd, k, n)
		}
	}
	return nil
}

func usageOfRow(v View, e *model.LedgerEntry) billing.Usage {
	if e.Model != "" {
		return billing.Usage{Workspace: e.Workspace, Day: e.Day, User: e.User, Model: e.Model,
			Spent: e.Amount, PromptTokens: e.PromptTokens, CompletionTokens: e.CompletionTokens}
	}
	milli := int64(0)
	for _, a := range v.Run(e.Run).Devices {
		milli += int64(a.Milli)
	}
	return billing.Usage{Workspace: e.Workspace, Day: e.Day, User: e.User, Project: e.Project, GPUType: e.GPUType,
		Spent: e.Amount, MS: e.MS, GPUMS: billing.GPUTime(e.MS, milli), Runs: 1,
		IdleGPUMS: billing.GPUTime(e.Unused.IdleMS, milli), IdleSpent: model.Cost(e.Rate, e.Unused.IdleMS), BrokenGPUMS: billing.GPUTime(e.Unused.BrokenMS, milli)}
}

func isSettled(v View, r *model.Run) bool {
	hasMeter := billing.Meters.Get(v.txn, r.ID) != nil || billing.Unsettled.Get(v.txn, "id", r.Node, r.ID) != nil
	return r.Phase.IsTerminal() && !hasMeter
}

// ledgerForward requires that ledger entries only rise, don't change once their run is
// settled, and are deleted only by history. A run never returns to an earlier day.
func ledgerForward(before, after View, cmd Command) error {
	_, folds := cmd.(*FoldHistory)
	for old, e := range changes(before, after, billing.Ledger) {
		switch {
		case old == nil:
			if r := before.Run(e.Run); r == nil || isSettled(before, r) {
				return fmt.Errorf("I5: %T gave run %s, which is over, the row %+v", cmd, e.Run, e)
			}
		case e == nil:
			m := billing.Meters.Get(after.txn, old.Run)
			reopened := m != nil && m.OpenEntry.Day == old.Day && m.OpenEntry.Generation == old.Generation &&
				m.OpenEntry.Amount >= old.Amount && m.OpenEntry.MS >= old.MS
			if !reopened && (!folds || after.Run(old.Run) != nil || !before.Run(old.Run).Phase.IsTerminal()) {
				return fmt.Errorf("I5: %T took the row %+v", cmd, old)
			}
		case isSettled(before, before.Run(e.Run)) || e.Amount < old.Amount || e.MS < old.MS || e.ChargedThrough < old.ChargedThrough:
			return fmt.Errorf("I5: %T changed the row %+v to %+v", cmd, old, e)
		}
	}
	for old, m := range meterChanges(before, after) {
		if old == nil || m == nil {
			continue
		}
		_, resets := cmd.(*ResetClock)
		switch was, is := old.OpenEntry, m.OpenEntry; {
		case resets && is == (billing.OpenEntry{}) && was.Day > model.DayOf(after.At()): // the reset clock has closed the entry
		case is.Day < was.Day:
			return fmt.Errorf("I10: run %s goes on on %s after %s", m.Run, is.Day, was.Day)
		case is.Day == was.Day && is.Generation == was.Generation && is.Period == was.Period && (is.Amount < was.Amount || is.MS < was.MS):
			return fmt.Errorf("I5: the row of run %s fell from %+v to %+v", m.Run, was, is)
		case is != (billing.OpenEntry{}) && is.Period < was.Period:
			return fmt.Errorf("I5: run %s went back to an earlier rate: %+v after %+v", m.Run, is, was)
		case is.Generation != 0 && is.Generation < was.Generation:
			return fmt.Errorf("I5: run %s goes on in generation %d after %d", m.Run, is.Generation, was.Generation)
		}
	}
	return nil
}

// usageTotals requires that the usage by any dimension adds up to the money of all accounts,
// and that the API shows the same amounts. Usage by hour lacks what history has deleted.
func usageTotals(_, v View, _ Command) error {
	if v.Cluster() == nil || v.Index()%checkedWhole != 0 && v.Index() > checkedWhole {
		return nil
	}
	in, all, folded := v.Costs(v.At()), int64(0), int64(0)
	for w := range v.Workspaces("") {
		a := in.Account(w.ID)
		all += a.Spent
		folded += a.FoldedSpent
		if rows := v.Costs(v.At()).Usage(model.UsageQuery{Workspace: w.ID}); len(rows) > 1 || spentIn(rows) != a.Spent {
			return fmt.Errorf("I5: the usage of %s is %+v, its account has spent %d", w.ID, rows, a.Spent)
		}
		if err := shownHolds(v, w); err != nil {
			return err
		}
	}
	ways := [][]string{nil, model.UsageDimensions}
	for i := range model.UsageDimensions {
		ways = append(ways, model.UsageDimensions[i:i+1])
	}
	for _, by := range ways {
		want := all
		if slices.Contains(by, "hour") {
			want -= folded
		}
		if rows := v.Costs(v.At()).Usage(model.UsageQuery{By: by}); spentIn(rows) != want {
			return fmt.Errorf("I5: usage by %v comes to %d, all accounts have spent %d", by, spentIn(rows), want)
		}
	}
	for _, r := range v.Costs(v.At()).Usage(model.UsageQuery{By: []string{"workspace", "day"}}) {
		if s := in.DailyTotals(billing.WorkspaceLevel, r.Workspace, "", *r.Day); s.Spent != r.Spent {
			return fmt.Errorf("I5: the usage of %s on %s is %d, the books have %+v", r.Workspace, *r.Day, r.Spent, s)
		}
		if one := spentIn(v.Costs(v.At()).Usage(model.UsageQuery{Workspace: r.Workspace, Since: *r.Day, Until: *r.Day})); one != r.Spent {
			return fmt.Errorf("I5: the usage of %s on %s is %d by days, %d of that day", r.Workspace, *r.Day, r.Spent, one)
		}
	}
	rows := int64(0)
	for e := range v.Costs(v.At()).Ledger("", 0, 0) {
		rows += e.Amount
	}
	for a := range billing.Accounts.Scan(v.txn, "id") {
		rows += a.FoldedSpent
	}
	if rows != all {
		return fmt.Errorf("I5: the ledger and what history has folded come to %d, all accounts have spent %d", rows, all)
	}
	return nil
}

func spentIn(rows []model.UsageRow) (n int64) {
	for _, r := range rows {
		n += r.Spent
	}
	return n
}

// shownHolds compares WorkspaceUsage with sums over the rows.
func shownHolds(v View, w *model.Workspace) error {
	u, in := v.Costs(v.At()).WorkspaceUsage(w.ID), v.Costs(v.At())
	a, day := in.Account(w.ID), model.DayOf(v.At())
	waits, running, counted := 0, map[string]int64{}, int64(0)
	for r := range v.Runs(w.ID, "") {
		if r.Phase == model.PhasePending && r.Kind == model.KindInteractive && !r.AwaitsDependencies {
			waits++
		}
		if r.Phase.IsActive() {
			running[r.ID] = r.Rate
		}
		if r.Month == u.MonthlyRuns.Month {
			counted++
		}
	}
	holders := map[string]int64{}
	for _, h := range u.Concurrency.Holders {
		holders[h.Run] = h.Rate
	}
	if u.Spent != a.Spent || u.Reserved != a.Reserved || u.Concurrency.Waiting != waits || u.Concurrency.Active != len(running) ||
		u.Concurrency.Limit != w.Limits.MaxConcurrentRuns || !maps.Equal(holders, running) || u.MonthlyRuns.Runs < counted {
		return fmt.Errorf("usage of %s shows %+v; account %+v, %d wait, %v run, %d count", w.ID, u, a, waits, running, counted)
	}
	for _, b := range u.Budgets {
		var want billing.DailyTotals
		switch b.Budget {
		case billing.WorkspaceDaily:
			want = in.DailyTotals(billing.WorkspaceLevel, w.ID, "", day)
		case billing.UserDaily:
			want = in.DailyTotals(billing.UserLevel, w.ID, b.User, day)
		case billing.ClusterDaily:
			want = in.DailyTotals(billing.ClusterLevel, "", "", day)
		case billing.WorkspaceMonthly:
			want = monthTotals(in.View, billing.WorkspaceLevel, w.ID, day)
		case billing.ClusterMonthly:
			want = monthTotals(in.View, billing.ClusterLevel, "", day)
		case billing.SpendingLimit:
			want.Spent, want.Reserved = a.Spent, a.Reserved
			if w.Limits.SpendingLimit != nil {
				want.Spent, want.Reserved = a.GenerationSpent, a.GenerationReserved
			}
		}
		for s := range billing.CommittedSums.Scan(v.txn, "id", b.Budget) {
			if of := s.Of; b.Limit != nil && (of.Workspace == "" || of.Workspace == w.ID) && of.Holder == b.User && of.FirstDay == b.Day {
				want.Reserved += s.Amount
			}
		}
		if b.Spent != want.Spent || b.Reserved != want.Reserved || b.Limit != nil && *b.Left != max(0, *b.Limit-b.Spent-b.Reserved) {
			return fmt.Errorf("usage of %s shows %+v, the books have %+v", w.ID, b, want)
		}
	}
	return nil
}
