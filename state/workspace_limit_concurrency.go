package state

import (
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// Concurrency limits cap how many runs or GPUs a user, a workspace or the cluster can have at once. Runs can share a
// GPU, so all amounts are compared in thousandths ("milli").

// activeLimit is a concurrency limit as it applies to the active runs in one scope.
type activeLimit struct {
	*model.Limit
	scope RunScope
	value int64 // in whole runs or GPUs
}

// activeLimitsOf returns the concurrency limits that apply to a user in w: first the workspace's, then the cluster's.
func activeLimitsOf(in memdb.Reader, w *model.Workspace, user string) (all []activeLimit) {
	for _, of := range [...]struct {
		workspace string
		limits    *model.LimitValues
	}{{w.ID, &w.Limits.LimitTable}, {"", &clusters.Get(in, "id", "cluster").Limits}} {
		for _, l := range model.Limits {
			// Holds is "runs" or "gpus" for a concurrency limit, and empty for other limits, such as budgets.
			if l.Holds == "" {
				continue
			}

			scope := RunScope{Workspace: of.workspace}
			if l.IsPerUser() {
				scope.User = user
			}
			if value := *model.LimitIn(of.limits, l); value != nil {
				all = append(all, activeLimit{l, scope, *value})
			}
		}
	}
	return all
}

// hasClusterLimit reports whether the cluster limits concurrent runs or GPUs.
func hasClusterLimit(in memdb.Reader) bool {
	return len(activeLimitsOf(in, &model.Workspace{}, "")) > 0
}

// describe returns who the limit applies to and the command that changes it, for use in error messages.
func (l activeLimit) describe(w *model.Workspace) (holder, command string) {
	holder = "the cluster"
	command = "berth admin cluster set"
	if l.scope.Workspace != "" {
		holder = "workspace " + w.Slug
		command = "berth workspace set " + w.Slug
	}
	if l.scope.User != "" {
		holder = "user " + l.scope.User + " in " + holder
	}
	return holder, command + " --" + l.Flag + " NUMBER"
}

// checkSizeLimits denies a run or gang that exceeds a limit all by itself, in which case waiting wouldn't help.
func checkSizeLimits(in memdb.Reader, q admissionRequest) *model.Error {
	for _, l := range activeLimitsOf(in, q.workspace, q.user) {
		needs := q.needs.milli(l.Limit) * int64(max(1, q.gangSize))
		if q.exempt || needs <= l.value*1000 {
			continue
		}

		subject := "run"
		if q.gangSize > 1 {
			subject = "gang"
		}

		holder, command := l.describe(q.workspace)
		return model.Errorf(model.CodeConcurrency, "%s needs %s, but %s is limited to %d at a time",
			subject, countMilli(needs, l.Unit), holder, l.value).
			Advise("Request fewer, or ask an admin to raise the limit: `%s`", command)
	}
	return nil
}

// countMilli formats an amount that is given in thousandths of a unit, as in "1 GPU" or "0.5 GPUs".
func countMilli(milli int64, unit string) string {
	if milli == 1000 {
		return words.Count(1, unit)
	}
	return words.Milli(milli) + " " + unit + "s"
}

// checkActiveLimits checks whether a user in w can add needs without exceeding a concurrency limit. held returns what
// a scope is already using.
func checkActiveLimits(in memdb.Reader, w *model.Workspace, user string, needs RunTotals, held func(RunScope) RunTotals) *model.Error {
	for _, l := range activeLimitsOf(in, w, user) {
		has := held(l.scope).milli(l.Limit)
		more := needs.milli(l.Limit)
		if more == 0 || has+more <= l.value*1000 {
			continue
		}

		holder, command := l.describe(w)
		err := model.Errorf(model.CodeConcurrency, "%s limit reached: needs %s, but %s is using %s of %d",
			l.Unit, words.Milli(more), holder, words.Milli(has), l.value)

		if l.Holds == "runs" {
			err = model.Errorf(model.CodeConcurrency, "run limit reached (%d): %s has %s running or queued", l.value, holder, words.Milli(has))
		}
		return err.Advise("Stop a run (see `berth ps`), or ask an admin to raise the limit: `%s`", command)
	}
	return nil
}

// WouldExceedLimits reports whether a concurrency limit would deny one more run for a user. placed holds the totals
// of other runs that are about to be placed, which are counted as if they were already active.
func (v View) WouldExceedLimits(workspace, user string, needs *model.Resources, placed map[RunScope]RunTotals) bool {
	w := v.Workspace(workspace)
	return w != nil && checkActiveLimits(v.txn, w, user, runTotalsOf(needs), func(s RunScope) RunTotals {
		return CountRuns(v.txn, s, RunsActive).plus(placed[s])
	}) != nil
}

// GPUShortfall describes a workspace or cluster GPU limit that would still admit a small run, but not a larger one.
type GPUShortfall struct {
	// Workspace is the ID of the workspace that has the limit, or empty if it is the cluster's limit.
	Workspace    string
	MissingMilli int64
}

// FindGPUShortfall returns the shortfall that holds back a run and its whole gang. It returns nil if no limit holds the
// run back, if the limit is completely used up, or if it wouldn't help for other users' GPU runs to finish.
func FindGPUShortfall(in memdb.Reader, run *model.Run) (shortfall *GPUShortfall) {
	var needs RunTotals
	needs.Add(&run.Resources, int64(max(1, run.Size)))
	for _, l := range activeLimitsOf(in, workspaces.Get(in, "id", run.Workspace), run.User) {
		room := l.value*1000 - CountRuns(in, l.scope, RunsActive).milli(l.Limit)
		more := needs.milli(l.Limit)
		switch {
		case more == 0 || more <= room:
		case l.Holds != "gpus" || l.IsPerUser() || room <= 0 || more > l.value*1000:
			return nil
		case shortfall == nil:
			shortfall = &GPUShortfall{l.scope.Workspace, more - room}
		}
	}
	return shortfall
}

// waitsForJobs reports whether a new run is denied by a limit only because of jobs that would keep that limit full, or
// because of runs that it can preempt. An interactive run, which a limit normally rejects outright, then waits in the
// queue. Otherwise every retry would be rejected too, because the next job would take each GPU as it became free.
func (t runRules) waitsForJobs(run *model.Run) bool {
	isOwnJob := func(r *model.Run) bool { return r.Kind == model.KindJob && r.User == run.User }
	guaranteed := HasPreemptReason(t, run, model.PreemptForGuarantee, true)
	hasWaitingJobs := memdb.First(memdb.Filter(t.view().PendingRuns(), isOwnJob)) != nil
	return checkActiveLimits(t, t.workspace(run.Workspace), run.User, runTotalsOf(&run.Resources), func(s RunScope) RunTotals {
		held := CountRuns(t, s, RunsActive).RunTotals
		if s.Workspace != "" {
			held.Runs += CountRuns(t, s, RunsWaiting).Runs
			held.Resources.GPUMilli += CountRuns(t, RunScope{s.Workspace, run.User}, RunsWaiting).Resources.GPUMilli
		}

		for r := range runs.Scan(t, "node") {
			awaited := r.Kind == model.KindJob && r.Phase.IsActive() && (!isOwnJob(r) || hasWaitingJobs || r.Array != "")
			yields := guaranteed && model.PreemptForGuarantee.Against(r, run) != 0
			if s.includes(r) && (awaited || yields || r.IsPreemptibleBy(run.Workspace, run.Priority)) {
				held.Add(&r.Resources, -1)
			}
		}
		return held
	}) == nil
}

// checkLimitsWithout checks the concurrency limits for a run that takes the place of another run, replaced.
func (v View) checkLimitsWithout(run, replaced *model.Run) *model.Error {
	if isExemptFromLimits(v, run, run.Devices, v.At()) {
		return nil
	}
	return checkActiveLimits(v, v.Workspace(run.Workspace), run.User, runTotalsOf(&run.Resources), func(s RunScope) RunTotals {
		held := CountRuns(v, s, RunsActive).RunTotals
		if replaced.Phase.IsActive() {
			held.Add(&replaced.Resources, -1)
		}
		return held
	})
}
