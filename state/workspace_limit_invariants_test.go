package state

import (
	"fmt"
	"slices"

	"berth/model"
	"berth/state/billing"
)

// plansHold requires that a workspace has only the limits of its plan (docs/internals/rules/admission.md).
func plansHold(before, after View, cmd Command) error {
	for old, w := range changes(before, after, workspaces) {
		l := w.Limits
		switch was := old; {
		case w.Plan == model.PlanBasic && l.UserDailyBudget != nil:
			return fmt.Errorf("plan: workspace %s has a daily budget for users on plan basic", w.ID)
		case w.Plan == model.PlanBasic && model.IsAbove(l.MaxConcurrentRuns, w.Plan.Limits().MaxConcurrentRuns):
			return fmt.Errorf("plan: workspace %s may have %v active runs on plan basic", w.ID, l.MaxConcurrentRuns)
		case l.MaxConcurrentRuns != nil && *l.MaxConcurrentRuns < 1 || isNegative(l.DailyBudget) || isNegative(l.UserDailyBudget) || isNegative(l.MonthlyRuns):
			return fmt.Errorf("plan: workspace %s has limits below what makes sense: %+v", w.ID, l)
		case was == nil:
		case w.Plan == model.PlanBasic && was.Plan == w.Plan && *l.MaxConcurrentRuns != *was.Limits.MaxConcurrentRuns:
			return fmt.Errorf("plan: %T changed max_concurrent_runs of %s on plan basic", cmd, w.ID)
		case w.KillSwitch && !was.KillSwitch && !w.Plan.Includes(model.PlanScale):
			return fmt.Errorf("plan: the kill switch of %s was switched on on plan %s", w.ID, w.Plan)
		case was.KillSwitch && !w.KillSwitch && !releasesKillSwitch(cmd):
			return fmt.Errorf("plan: %T released the kill switch of %s", cmd, w.ID)
		case was.IsArchived() && (!w.IsArchived() || w.IsDefault), !was.DeletedAt.IsZero() && w.DeletedAt.IsZero():
			return fmt.Errorf("workspace %s is back: %+v", w.ID, w)
		case w.Slug != was.Slug && !renames(cmd), w.Generation < was.Generation:
			return fmt.Errorf("workspace %s became another: %+v, %+v", w.ID, was, w)
		}
		if s := l.SpendingLimit; s != nil && (w.Generation == 0 || *s > model.MaxMoney || *s < 0) {
			return fmt.Errorf("the spending limit of %s is %d, its generation %d", w.ID, *s, w.Generation)
		}
		if err := spendingHolds(before, after, old, w); err != nil {
			return err
		}
	}
	return nil
}

func isNegative(n *int64) bool { return n != nil && *n < 0 }

func releasesKillSwitch(cmd Command) bool {
	c, ok := cmd.(*UpdateWorkspace)
	return ok && c.KillSwitch != nil && !*c.KillSwitch
}

// spendingHolds requires that a new spending limit begins a generation with nothing spent, and
// that a changed limit is not below the spent and reserved money.
func spendingHolds(before, after View, old, w *model.Workspace) error {
	if old == nil || w.Limits.SpendingLimit == nil {
		return nil
	}
	a, was := after.Costs(after.At()).Account(w.ID), before.Costs(before.At()).Account(w.ID)
	switch {
	case old.Limits.SpendingLimit == nil && (w.Generation != old.Generation+1 || a.GenerationSpent != 0 || a.GenerationReserved != 0):
		return fmt.Errorf("generation %d of the spending limit of %s began with %+v, after %d", w.Generation, w.ID, a, old.Generation)
	case old.Limits.SpendingLimit == nil:
	case w.Generation != old.Generation:
		return fmt.Errorf("another amount began generation %d of the spending limit of %s", w.Generation, w.ID)
	case *w.Limits.SpendingLimit != *old.Limits.SpendingLimit && *w.Limits.SpendingLimit < was.GenerationSpent+was.GenerationReserved:
		return fmt.Errorf("the spending limit of %s became %d, below the %d accrued and %d reserved",
			w.ID, *w.Limits.SpendingLimit, was.GenerationSpent, was.GenerationReserved)
	}
	return nil
}

// admissionHolds requires that every placed run satisfies the admission rules (docs/internals/rules).
func admissionHolds(before, after View, cmd Command) error {
	for old, r := range changes(before, after, runs) {
		if r == nil || !r.Phase.IsActive() || old != nil && old.Phase.IsActive() {
			continue
		}
		w := after.Workspace(r.Workspace)
		member := after.Member(r.Workspace, r.User)
		switch {
		case w.IsArchived():
			return fmt.Errorf("admission: %T placed run %s in an archived workspace", cmd, r.ID)
		case after.Cluster().KillSwitch || w.KillSwitch:
			return fmt.Errorf("admission: %T placed run %s under a kill switch", cmd, r.ID)
		case member != nil && member.Blocked:
			return fmt.Errorf("admission: %T placed run %s of a blocked user", cmd, r.ID)
		}
		if err := checkBudgetsAtPlacement(before, after, r, cmd); err != nil {
			return err
		}
	}
	return nil
}

// checkBudgetsAtPlacement requires that no budget was exhausted before a placement, that every
// GPU under a budget has a price, and that the run got at least the shortest grant.
func checkBudgetsAtPlacement(before, after View, r *model.Run, cmd Command) error {
	w, books, day, hasBudget := after.Workspace(r.Workspace), before.Costs(after.At()), model.DayOf(after.At()), false
	check := func(limit *int64, spent, reserved int64) error {
		hasBudget = hasBudget || limit != nil
		if r.Rate == 0 && r.Kind != model.KindExternal {
			reserved = 0
		}
		if limit != nil && spent+reserved >= *limit {
			return fmt.Errorf("I4: %T placed run %s though a budget of %d is exhausted", cmd, r.ID, *limit)
		}
		return nil
	}
	for _, c := range []struct {
		limit *int64
		used  billing.DailyTotals
	}{
		{after.Cluster().Limits.DailyBudget, books.DailyTotals(billing.ClusterLevel, "", "", day)},
		{w.Limits.DailyBudget, books.DailyTotals(billing.WorkspaceLevel, w.ID, "", day)},
		{after.Cluster().Limits.MonthlyBudget, monthTotals(before, billing.ClusterLevel, "", day)},
		{w.Limits.MonthlyBudget, monthTotals(before, billing.WorkspaceLevel, w.ID, day)},
		{w.Limits.UserDailyBudget, books.DailyTotals(billing.UserLevel, w.ID, r.User, day)},
	} {
		if err := check(c.limit, c.used.Spent, c.used.Reserved); err != nil {
			return err
		}
	}
	if limit := w.Limits.SpendingLimit; limit != nil {
		a := books.Account(w.ID)
		if err := check(limit, a.GenerationSpent, a.GenerationReserved); err != nil {
			return err
		}
	}
	for _, a := range r.Devices {
		if _, priced := billing.FindGPUPrice(after.txn, after.Device(a.UUID)); !priced && hasBudget {
			return fmt.Errorf("admission: %T placed run %s on %s, which has no price, under a budget", cmd, r.ID, a.UUID)
		}
	}
	m := billing.Meters.Get(after.txn, r.ID)
	if m.Kind != model.KindExternal && m.GrantedMS < m.MinGrantMS() {
		return fmt.Errorf("admission: %T placed run %s with %d ms granted, the shortest is %d", cmd, r.ID, m.GrantedMS, m.MinGrantMS())
	}
	return nil
}

// monthsHold requires that the count of a month equals the number of runs with this month, and
// that no entry raises the count above the limit.
func monthsHold(before, after View, cmd Command) error {
	rise := map[month]int64{}
	for old, r := range changes(before, after, runs) {
		if old != nil && r == nil {
			continue // the month keeps its count when history forgets a run
		}
		if old != nil && old.Month != 0 && old.Month != r.Month {
			return fmt.Errorf("month: run %s counts for %d, and did for %d", r.ID, r.Month, old.Month)
		}
		if r.Month != 0 && (old == nil || old.Month == 0) {
			rise[month{Workspace: r.Workspace, Month: r.Month}]++
			if r.Month != model.Month(after.At()) || !r.CountedForMonth {
				return fmt.Errorf("month: run %s was counted for %d at %s", r.ID, r.Month, after.At())
			}
		}
		if r.Phase.IsActive() && !r.CountedForMonth {
			return fmt.Errorf("month: run %s is %s and doesn't count", r.ID, r.Phase)
		}
	}
	for old, m := range changes(before, after, months) {
		if m.User != "" {
			continue // counts external runs of a member again
		}
		was := int64(0)
		if old != nil {
			was = old.Runs
		}
		k := month{Workspace: m.Workspace, Month: m.Month}
		if m.Runs-was != rise[k] {
			return fmt.Errorf("month: %s went from %d to %d runs in %d, there are %d more", m.Workspace, was, m.Runs, m.Month, rise[k])
		}
		delete(rise, k)
		w := after.Workspace(m.Workspace)
		for _, limit := range []*int64{w.Plan.Limits().MonthlyRuns, w.Limits.MonthlyRuns} {
			if limit != nil && m.Runs > was && m.Runs > *limit {
				return fmt.Errorf("month: %T took %s to %d runs in %d, the limit is %d", cmd, m.Workspace, m.Runs, m.Month, *limit)
			}
		}
	}
	for k, n := range rise {
		return fmt.Errorf("month: %d runs of %s aren't counted for %d", n, k.Workspace, k.Month)
	}
	return nil
}

// killSwitchStops requires that the entry that switches a kill switch on stops all active runs,
// without a restart.
func killSwitchStops(before, after View, cmd Command) error {
	if unchanged(before, after, workspaces.Name) && unchanged(before, after, clusters.Name) || before.Cluster() == nil {
		return nil
	}
	on := after.Cluster().KillSwitch && !before.Cluster().KillSwitch
	for w := range after.Workspaces("") {
		old := before.Workspace(w.ID)
		if old == nil || !on && (!w.KillSwitch || old.KillSwitch) && (!w.IsArchived() || old.IsArchived()) {
			continue
		}
		for r := range after.ActiveRuns(w.ID) {
			i := after.Instance(r.Instance)
			if r.Desired != model.RunDesiredStopped || i != nil && (i.NextRun != "" || i.Desired == model.DesiredRunning) {
				return fmt.Errorf("I6: after %T run %s of workspace %s is %s and wanted %s", cmd, r.ID, w.ID, r.Phase, r.Desired)
			}
		}
	}
	return nil
}

// tickDone requires that nothing is due after a tick, except for work that arose once its timers had run.
func tickDone(after View, cmd Command, res Result) error {
	if _, isTick := cmd.(*Tick); !isTick || res.Err != nil || res.Replay {
		return nil
	}
	due := after.NextTickAt()
	if due.IsZero() || due.After(after.At()) {
		return nil
	}

	// If the tick has deleted an array or a gang, followUp has since stopped its runs. Those on a node that has long
	// been unreachable are left for the next tick to abandon.
	if run, at := nextAbandonment(after); run != nil && at.Equal(due) {
		inst := after.Instance(run.Instance)
		if inst.IsPart() && inst.DeletedAt.Equal(after.At()) && run.ModifyIndex == res.Index {
			return nil
		}
	}
	return fmt.Errorf("tick: at %s it left what was due at %s", after.At(), due)
}

// waitsBounded requires that an interactive run expires an hour after a limit began to keep it
// waiting, unless it has made room for other work, and that no other run on a node or in the queue expires.
func waitsBounded(before, after View, cmd Command) error {
	c, _ := cmd.(*PlaceRuns)
	for old, r := range changes(before, after, runs) {
		if r == nil || r.Kind == model.KindExternal {
			continue
		}
		previous, forOthers := after.Run(r.Replaces), []string{model.ReasonReserved, model.ReasonGPUsReclaimed, model.ReasonPreempted}
		if previous != nil && slices.Contains(forOthers, previous.StopReason) && r.CountedForMonth && r.ExpiresAt.IsZero() {
			continue
		}
		limited := func(x *model.Run) bool {
			return x.Phase == model.PhasePending && x.Kind == model.KindInteractive && model.Code(x.Reason).IsAdmission()
		}
		if limited(r) == r.ExpiresAt.IsZero() {
			return fmt.Errorf("start_timeout: run %s is %s (%s) and ends at %s", r.ID, r.Phase, r.Reason, r.ExpiresAt)
		}
		began := after.At()
		if old != nil && limited(old) {
			began = old.ExpiresAt.Add(-model.StartTimeout)
		}
		if _, resets := cmd.(*ResetClock); resets { // a reset clock shortens the wait
			began = earliest(began, after.At())
		}
		if limited(r) && !r.ExpiresAt.Equal(began.Add(model.StartTimeout)) && !isPlacedTwice(c, r.ID) {
			return fmt.Errorf("start_timeout: run %s is kept by %s since %s and ends at %s", r.ID, r.Reason, began, r.ExpiresAt)
		}
	}
	return nil
}

// preemptionsHold requires that only preemptible runs are preempted, by a run with a higher
// priority that names them or their gang.
func preemptionsHold(before, after View, cmd Command) error {
	for old, r := range changes(before, after, runs) {
		if old == nil || r == nil || r.StopReason != model.ReasonPreempted || old.StopReason == r.StopReason {
			continue
		}
		c, _ := cmd.(*PlaceRuns)
		if c == nil || !old.Preemptible || !old.Phase.IsActive() || !slices.ContainsFunc(c.Placements, func(p Placement) bool {
			x := before.Run(p.Run)
			return x != nil && x.Priority > old.Priority && (!old.Guaranteed || x.Workspace == old.Workspace) &&
				x.Phase == model.PhasePending && p.Suggestion.PreemptReason == model.PreemptForPriority &&
				slices.ContainsFunc(p.Suggestion.Victims, func(id string) bool { return before.Run(id) != nil && before.Run(id).IsInSameJob(old) })
		}) {
			return fmt.Errorf("preemption: run %s (priority %d, preemptible: %v) was stopped by %T", r.ID, old.Priority, old.Preemptible, cmd)
		}
	}
	return nil
}

// isPlacedTwice reports whether a batch names a run more than once. Such a run may change its
// waiting reason in between.
func isPlacedTwice(c *PlaceRuns, run string) bool {
	n := 0
	for i := 0; c != nil && i < len(c.Placements); i++ {
		if c.Placements[i].Run == run {
			n++
		}
	}
	return n > 1
}

// failsWithItsSetup reports whether a run has failed because its setup has ended or expired.
func failsWithItsSetup(v View, r *model.Run) bool {
	setup := v.Instance(r.Spec.AwaitedSetup())
	return r.Reason == model.ReasonSetupFailed && (setup == nil || setup.IsEndedJob())
}

// timesKept requires that nothing happens before its due time.
func timesKept(before, after View, cmd Command) error {
	_, ticked := cmd.(*Tick)
	report, _ := cmd.(*Report)
	for old, r := range changes(before, after, runs) {
		if old == nil || r == nil {
			continue
		}
		switch {
		case r.Reason == "start_timeout" && !old.Phase.IsTerminal() && old.ExpiresAt.After(after.At()):
			return fmt.Errorf("tick: run %s was given up at %s, its time was %s", r.ID, after.At(), old.ExpiresAt)
		case r.Kind == model.KindExternal && r.Phase == model.PhaseLost && old.Phase != r.Phase && old.ExpiresAt.After(after.At()):
			return fmt.Errorf("tick: external run %s was lost at %s, its time was %s", r.ID, after.At(), old.ExpiresAt)
		case (r.Log == model.LogDeleting || r.Log == model.LogDeleted) && old.Log == model.LogKept && r.LogExpiresAt.After(after.At()):
			return fmt.Errorf("retention: the results of %s went at %s, their time was %s", r.ID, after.At(), old.LogExpiresAt)
		case r.Log == model.LogDeleted && old.Log != r.Log && removedNodes.Get(after, "id", r.Node) == nil &&
			(old.Log != model.LogDeleting || report == nil || report.Node != r.Node):
			return fmt.Errorf("retention: the results of %s went without an order", r.ID)
		case ticked && old.Phase == model.PhasePending && r.Phase.IsTerminal() && r.Reason != "start_timeout" && r.Reason != "deleted" &&
			!failsWithItsSetup(after, r):
			return fmt.Errorf("tick: run %s waited and is %s (%s)", r.ID, r.Phase, r.Reason)
		case r.Phase.IsTerminal() && r.Warnings != nil:
			return fmt.Errorf("run %s is %s and warned: %+v", r.ID, r.Phase, r.Warnings)
		case r.Node == "" && r.Log != "":
			return fmt.Errorf("retention: run %s was nowhere and has results: %s", r.ID, r.Log)
		}
	}
	for i, now := range changes(before, after, instances) {
		deleted := i != nil && i.Desired != model.DesiredDeleted && (now == nil || now.Desired == model.DesiredDeleted)
		if i != nil && i.IsPart() { // a part goes with its end or its job (arraysHold, gangsFollowRanks)
			continue
		}
		if ticked && deleted && (i.DeletionTime().IsZero() || i.DeletionTime().After(after.At())) {
			return fmt.Errorf("tick: instance %s was deleted at %s, its time is %s", i.ID, after.At(), i.DeletionTime())
		}
		if deleted && ticked && i.Warning == nil && !i.ExpiresSoon() {
			return fmt.Errorf("tick: instance %s was deleted at %s without a warning", i.ID, after.At())
		}
	}
	return nil
}

// externalsHold requires that an external run has a lease, no node, and costs nothing but its steps.
func externalsHold(before, after View, _ Command) error {
	for _, r := range changes(before, after, runs) {
		if r == nil || r.Kind != model.KindExternal {
			continue
		}
		m := billing.Meters.Get(after.txn, r.ID)
		switch {
		case r.Node != "" || len(r.Devices) > 0 || r.Instance != "":
			return fmt.Errorf("external run %s is on node %q, of instance %q", r.ID, r.Node, r.Instance)
		case r.Rate != 0 || r.ChargedMS != 0 || m != nil && (m.Rate != 0 || m.GrantedMS != 0 || m.Lease != model.Lease{}):
			return fmt.Errorf("external run %s pays for its time: %+v, %+v", r.ID, r, m)
		case r.Phase.IsActive() && (m == nil || r.ExpiresAt.IsZero() || r.ExpiresAt.After(after.At().Add(model.ExternalLease))):
			return fmt.Errorf("external run %s ends at %s, its meter is %+v", r.ID, r.ExpiresAt, m)
		case r.Phase == model.PhaseFailed && model.Code(r.Reason).IsAdmission() && (r.Cost != 0 || r.CountedForMonth || r.ExpiresAt.IsZero()):
			return fmt.Errorf("external run %s was denied and counts: %+v", r.ID, r)
		}
	}
	return nil
}
