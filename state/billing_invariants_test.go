package state

import (
	"fmt"
	"slices"

	"berth/model"
	"berth/state/billing"
)

// moneyAudit computes all totals from the ledger, the usage and the meters.
type moneyAudit struct {
	view     View
	days     map[string]billing.DailyTotals // by key
	accounts map[string]billing.Account     // by workspace; FoldedSpent is usage without ledger entries
	rows     map[string]int64               // sum of the ledger entries for time by run
	steps    map[string]int64               // sum of the ledger entries for steps by run
	unused   map[string]model.UnusedTime    // sum of the ledger entries by run
}

// moneyBalances requires that all totals equal the sums over the meters and the ledger.
func moneyBalances(_, v View, _ Command) error {
	a := &moneyAudit{view: v, days: map[string]billing.DailyTotals{}, accounts: map[string]billing.Account{},
		rows: map[string]int64{}, steps: map[string]int64{}, unused: map[string]model.UnusedTime{}}
	for u := range billing.UsageSums.Scan(v.txn, "id") {
		a.spent(u.Workspace, u.User, u.Day, u.Spent)
		a.folded(u.Workspace, u.Spent)
	}
	for e := range billing.Ledger.Scan(v.txn, "day") {
		isStep := e.Model != ""
		r := v.Run(e.Run)
		awaitsSettlement := r.Phase.IsTerminal() && !isSettled(v, r) && !e.Final
		if e.Final == (awaitsSettlement || isStep && billing.Meters.Get(v.txn, e.Run) != nil) || e.Amount < 0 || isStep != (e.MS+e.Unused.BrokenMS <= 0) || e.Unused.IdleMS > e.MS {
			return fmt.Errorf("I5: the ledger has the row %+v", e)
		}
		if isStep {
			a.steps[e.Run] += e.Amount
		} else {
			a.rows[e.Run] += e.Amount
			a.addUnused(e)
		}
		a.folded(e.Workspace, -e.Amount)
		a.accrued(e)
	}
	for m := range billing.Meters.All(v.txn) {
		if err := a.meter(m); err != nil {
			return err
		}
	}
	for m := range billing.Unsettled.Scan(v.txn, "id") {
		if r := v.Run(m.Run); r == nil || !r.Phase.IsTerminal() || r.ChargedMS != m.ChargedMS || v.Node(m.Node) == nil {
			return fmt.Errorf("I5: run %s is unsettled, but can't be settled: %+v", m.Run, r)
		}
		a.reservedTime(m)
	}
	for r := range v.AllRuns() {
		if r.Phase.IsTerminal() && (a.rows[r.ID]+a.steps[r.ID] != r.Cost || a.rows[r.ID] != costOfTime(r, r.ChargedMS)) {
			return fmt.Errorf("I5: run %s has cost %d for %d ms at %d an hour, its ledger rows come to %d, and %d for steps",
				r.ID, r.Cost, r.ChargedMS, r.Rate, a.rows[r.ID], a.steps[r.ID])
		}
		if r.Phase.IsTerminal() && (a.unused[r.ID] != withoutStartup(r.Unused) || (r.Unused.BrokenMS > 0) != (r.BrokenReason != "")) {
			return fmt.Errorf("I5: run %s held its GPUs in vain for %+v (%s), its ledger rows say %+v", r.ID, r.Unused, r.BrokenReason, a.unused[r.ID])
		}
	}
	return a.compare()
}

// costOfTime returns what the first ms of a run cost, each at the rate of its time.
func costOfTime(r *model.Run, ms int64) (cost int64) {
	from := int64(0)
	for _, p := range append(slices.Clone(r.EarlierRates), model.RatePeriod{Rate: r.Rate, EndMS: ms}) {
		to := min(p.EndMS, ms)
		cost += model.Cost(p.Rate, to) - model.Cost(p.Rate, from)
		from = to
	}
	return cost
}

func (a *moneyAudit) meter(m *billing.Meter) error {
	if err := meterHolds(a.view, m); err != nil {
		return err
	}
	if m.OpenEntry != (billing.OpenEntry{}) {
		e := m.LedgerEntry()
		if billing.Ledger.Get(a.view.txn, "id", m.Run, uint64(m.OpenEntry.Day), m.OpenEntry.Generation, "", uint64(e.Rate)) != nil {
			return fmt.Errorf("I10: run %s has opened %s again, generation %d", m.Run, m.OpenEntry.Day, m.OpenEntry.Generation)
		}
		a.rows[m.Run] += e.Amount
		a.addUnused(e)
		a.spent(m.Workspace, m.User, e.Day, e.Amount)
		a.accrued(e)
	}
	if a.unused[m.Run] != withoutStartup(m.UnusedTime()) {
		return fmt.Errorf("I5: run %s holds its GPUs in vain for %+v, its ledger rows say %+v", m.Run, m.UnusedTime(), a.unused[m.Run])
	}
	if got := costOfTime(a.view.Run(m.Run), m.ChargedMS); a.rows[m.Run] != got {
		return fmt.Errorf("I5: the ledger rows of run %s come to %d, %d ms at %d an hour cost %d", m.Run, a.rows[m.Run], m.ChargedMS, m.Rate, got)
	}
	a.reservedTime(m)
	if m.StepCost != a.steps[m.Run] || len(m.Steps) > model.MaxOpenSteps {
		return fmt.Errorf("I5: the ledger rows of the steps of run %s come to %d, the meter is %+v", m.Run, a.steps[m.Run], m)
	}
	for _, s := range m.Steps {
		a.reserved(m, billing.ReservedPeriod{Day: s.Day, Generation: s.Generation}, s.Reserved)
	}
	return nil
}

func (a *moneyAudit) reservedTime(m *billing.Meter) {
	from := m.ChargedMS
	for _, s := range m.Reservations {
		a.reserved(m, s, m.Cost(from, s.EndMS))
		from = s.EndMS
	}
}

func (a *moneyAudit) addUnused(e *model.LedgerEntry) {
	sum := a.unused[e.Run]
	sum.BrokenMS += e.Unused.BrokenMS
	sum.IdleMS += e.Unused.IdleMS
	a.unused[e.Run] = sum
}

func withoutStartup(u model.UnusedTime) model.UnusedTime {
	u.StartupMS = 0
	return u
}

func dayKeys(ws, user string, day model.Day) []billing.DailyTotals {
	return []billing.DailyTotals{{Level: billing.ClusterLevel, Day: day},
		{Level: billing.WorkspaceLevel, Workspace: ws, Day: day}, {Level: billing.UserLevel, Workspace: ws, User: user, Day: day}}
}

func (a *moneyAudit) spent(ws, user string, day model.Day, amount int64) {
	for _, s := range dayKeys(ws, user, day) {
		k := string(s.Key())
		s.Spent, s.Reserved = a.days[k].Spent+amount, a.days[k].Reserved
		a.days[k] = s
	}
	x := a.accounts[ws]
	x.Spent += amount
	a.accounts[ws] = x
}

func (a *moneyAudit) folded(ws string, amount int64) {
	x := a.accounts[ws]
	x.FoldedSpent += amount
	a.accounts[ws] = x
}

func (a *moneyAudit) accrued(e *model.LedgerEntry) {
	if g := a.view.Workspace(e.Workspace).Generation; e.Generation != 0 && e.Generation == g {
		x := a.accounts[e.Workspace]
		x.GenerationSpent += e.Amount
		a.accounts[e.Workspace] = x
	}
}

func (a *moneyAudit) reserved(m *billing.Meter, s billing.ReservedPeriod, amount int64) {
	for _, d := range dayKeys(m.Workspace, m.User, s.Day) {
		k := string(d.Key())
		d.Spent, d.Reserved = a.days[k].Spent, a.days[k].Reserved+amount
		a.days[k] = d
	}
	x := a.accounts[m.Workspace]
	x.Reserved += amount
	if s.Generation != 0 && s.Generation == a.view.Workspace(m.Workspace).Generation {
		x.GenerationReserved += amount
	}
	a.accounts[m.Workspace] = x
}

// compare compares the totals in the state with the computed totals.
func (a *moneyAudit) compare() error {
	in := a.view.Costs(a.view.At())
	for _, want := range a.days {
		got := in.DailyTotals(want.Level, want.Workspace, want.User, want.Day)
		if want.External = got.External; got != want || got.External < 0 || got.External > got.Spent+got.Reserved {
			return fmt.Errorf("I5: the books have %+v, the ledger and the meters say %+v", got, want)
		}
	}
	for s := range billing.Totals.Scan(a.view.txn, "id") {
		if want := a.days[string(s.Key())]; want.Spent != s.Spent || want.Reserved != s.Reserved {
			return fmt.Errorf("I5: the books have %+v, the ledger and the meters say %+v", s, want)
		}
	}
	for w := range a.view.Workspaces("") {
		got, want := in.Account(w.ID), a.accounts[w.ID]
		want.Workspace, want.Generation = w.ID, w.Generation
		want.IdleGPUMS, want.IdleSpent = got.IdleGPUMS, got.IdleSpent // the usage has the same time, but other rounded parts
		want.GenerationExternal = got.GenerationExternal
		if got.FoldedSpent > 0 {
			want.GenerationSpent = got.GenerationSpent // deleted ledger entries don't tell their generation
		}
		if got != want {
			return fmt.Errorf("I5: the account is %+v, the ledger and the meters say %+v", got, want)
		}
	}
	return nil
}

// awaitsSteps reports whether an ended run may keep its meter: it has open steps, and a Tick is due within an hour.
func awaitsSteps(v View, r *model.Run, m *billing.Meter) bool {
	due := runDueAt(r)
	limit := earliest(r.Times.Ended, v.At()).Add(model.StepReservation)
	if v.ClockResets() > 0 { // A reset doesn't move the end of a run.
		limit = v.At().Add(model.StepReservation)
	}
	return r.Kind == model.KindExternal && len(m.Steps) > 0 && !due.IsZero() && !due.After(limit)
}

func meterHolds(v View, m *billing.Meter) error {
	r := v.Run(m.Run)
	switch {
	case r == nil || !r.Phase.IsActive() && !awaitsSteps(v, r, m):
		return fmt.Errorf("I5: a meter is left of run %s, which is over", m.Run)
	case r.Rate != m.Rate || r.Workspace != m.Workspace || r.User != m.User:
		return fmt.Errorf("I5: the meter of run %s is another's: %+v", m.Run, m)
	case m.ChargedMS > m.GrantedMS:
		return fmt.Errorf("I5: run %s is charged for %d ms, %d are granted", m.Run, m.ChargedMS, m.GrantedMS)
	}
	last := m.ChargedMS
	for i, s := range m.Reservations {
		if s.EndMS <= last || i > 0 && s.Day < m.Reservations[i-1].Day || s.Day < m.OpenEntry.Day {
			return fmt.Errorf("I10: the slices of run %s go back: charged %d on %s, %+v", m.Run, m.ChargedMS, m.OpenEntry.Day, m.Reservations)
		}
		last = s.EndMS
	}
	if last != m.GrantedMS {
		return fmt.Errorf("I5: the slices of run %s end at %d, %d are granted", m.Run, last, m.GrantedMS)
	}
	return nil
}

// metersComplete requires a meter for each active run, and run counts that equal the number and
// the resources of the runs.
func metersComplete(_, v View, _ Command) error {
	sizes := map[RunCount]RunCount{}
	for r := range v.AllRuns() {
		m := billing.Meters.Get(v.txn, r.ID)
		if r.Phase.IsActive() && m == nil {
			return fmt.Errorf("I5: run %s is %s and has no meter", r.ID, r.Phase)
		}
		if m == nil && !r.StepsExpireAt.IsZero() {
			return fmt.Errorf("I5: run %s waits for steps and has no meter", r.ID)
		}
		if m != nil && m.Node != "" && !m.AssignedAt.Equal(r.Times.Assigned) {
			return fmt.Errorf("run %s was assigned at %s, its meter says %s", r.ID, r.Times.Assigned, m.AssignedAt)
		}
		if g := runGroupOf(r); g != "" {
			for _, scope := range scopesOfRun(r) {
				k := RunCount{RunScope: scope, Group: g}
				sum := sizes[k]
				sum.Runs++
				sum.Resources.Add(ResourceTotalsOf(&r.Resources), 1)
				if r.Preemptible {
					sum.Preemptible++
				}
				sizes[k] = sum
			}
		}
	}
	for t := range runCounts.Scan(v.txn, "id") {
		if sum := sizes[RunCount{RunScope: t.RunScope, Group: t.Group}]; sum.Runs != t.Runs || sum.Resources != t.Resources || sum.Preemptible != t.Preemptible {
			return fmt.Errorf("I3: the tally of %s runs of %+v is %d with %v, there are %d with %v", t.Group, t.RunScope, t.Runs, t.Resources, sum.Runs, sum.Resources)
		}
		delete(sizes, RunCount{RunScope: t.RunScope, Group: t.Group})
	}
	for k, sum := range sizes {
		return fmt.Errorf("I3: %d %s runs of %+v have no tally", sum.Runs, k.Group, k.RunScope)
	}
	return nil
}

// monthTotals sums the totals of the cluster or of a workspace over the month of a day.
func monthTotals(v View, level billing.Level, workspace string, day model.Day) (sum billing.DailyTotals) {
	for s := range billing.Totals.Scan(v.txn, "id", string(level), workspace) {
		if model.Month(s.Day.Start()) == model.Month(day.Start()) {
			sum.Spent, sum.Reserved = sum.Spent+s.Spent, sum.Reserved+s.Reserved
		}
	}
	return sum
}

// budgetsHold requires that no entry raises spent plus reserved money above a budget, except the
// end of a step by the cost above its estimate.
func budgetsHold(before, after View, cmd Command) error {
	was, is, excess := before.Costs(before.At()), after.Costs(after.At()), int64(0)
	if c, ok := cmd.(*EndStep); ok && !unchanged(before, after, billing.Meters.Name) { // not refused
		old := billing.Meters.Get(before.txn, c.Run)
		cost := after.WithMeter(after.Run(c.Run), after.At()).Cost - old.StepCost
		excess = max(0, cost-old.FindStep(c.ID).Reserved)
	}
	check := func(what string, limit *int64, b, a int64) error {
		if limit != nil && a > b+excess && a > *limit {
			return fmt.Errorf("I4: %T took %s from %d to %d, the budget is %d", cmd, what, b, a, *limit)
		}
		return nil
	}
	for s := range billing.Totals.Scan(after.txn, "id") {
		old := was.DailyTotals(s.Level, s.Workspace, s.User, s.Day)
		limit, ofMonth := after.Cluster().Limits.DailyBudget, after.Cluster().Limits.MonthlyBudget
		if w := after.Workspace(s.Workspace); w != nil {
			limit, ofMonth = w.Limits.DailyBudget, w.Limits.MonthlyBudget
			if s.Level == billing.UserLevel {
				limit, ofMonth = w.Limits.UserDailyBudget, nil
			}
		}
		if ofMonth != nil {
			b, a := monthTotals(before, s.Level, s.Workspace, s.Day), monthTotals(after, s.Level, s.Workspace, s.Day)
			if err := check(fmt.Sprintf("%s %s in the month of %s", s.Level, s.Workspace, s.Day), ofMonth, b.Spent+b.Reserved, a.Spent+a.Reserved); err != nil {
				return err
			}
		}
		if err := check(fmt.Sprintf("%s %s %s on %s", s.Level, s.Workspace, s.User, s.Day), limit, old.Spent+old.Reserved, s.Spent+s.Reserved); err != nil {
			return err
		}
	}
	for w := range after.Workspaces("") {
		s := w.Limits.SpendingLimit
		old, a := was.Account(w.ID), is.Account(w.ID)
		if s == nil || old.Generation != a.Generation {
			continue
		}
		if err := check("the generation of "+w.ID, s, old.GenerationSpent+old.GenerationReserved, a.GenerationSpent+a.GenerationReserved); err != nil {
			return err
		}
		if old.GenerationSpent > a.GenerationSpent {
			return fmt.Errorf("I5: what %s has accrued fell from %d to %d", w.ID, old.GenerationSpent, a.GenerationSpent)
		}
	}
	return nil
}

// leasesForward requires that the end of a lease moves only by a new grant, and only to a later
// time of the same boot. The exceptions are an extension that is taken back and a first price, which the node
// must confirm.
func leasesForward(before, after View, cmd Command) error {
	for m := range billing.Meters.All(after.txn) {
		old := billing.Meters.Get(before.txn, m.Run)
		if old == nil || old == m {
			continue
		}
		was, is := old.Lease.End, m.Lease.End
		shortened := (old.ExtendedMS > 0 || old.IsRepriced) && m.Lease.IsShortened && !m.DeadlineConfirmed
		if is.BootID == was.BootID && is.BoottimeMS < was.BoottimeMS && !shortened || is != was && m.Lease.GrantNumber <= old.Lease.GrantNumber {
			return fmt.Errorf("I2: %T moved the end of run %s's lease from %+v to %+v, grants %d and %d",
				cmd, m.Run, was, is, old.Lease.GrantNumber, m.Lease.GrantNumber)
		}
		if m.ChargedMS < old.ChargedMS || m.GrantedMS < old.GrantedMS && m.GrantedMS < m.ChargedMS {
			return fmt.Errorf("I5: %T took run %s back: charged %d, then %d ms", cmd, m.Run, old.ChargedMS, m.ChargedMS)
		}
	}
	return nil
}
