package state

import (
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// Concurrency limits cap how many runs or GPUs a user, a workspace or the cluster can have at once. Runs can share a
// GPU, so all amounts are compared in thousandths ("milli"). A gang is a group of runs that must start together, so it
// has to fit within a limit as a whole.

// milliPerUnit converts a number of whole runs or GPUs to thousandths.
const milliPerUnit = 1000

// activeLimit is a concurrency limit as it applies to the active runs in one scope.
type activeLimit struct {
	*model.Limit
	scope RunScope
	value int64 // in whole runs or GPUs
}

// activeLimitsOf returns the concurrency limits that apply to a user in w: first the workspace's, then the cluster's.
func activeLimitsOf(in memdb.Reader, w *model.Workspace, user string) (limits []activeLimit) {
	levels := [...]struct {
		workspace string
		limits    *model.LimitValues
	}{
		{workspace: w.ID, limits: &w.Limits.LimitTable},
		{workspace: "", limits: &clusters.Get(in, "id", "cluster").Limits},
	}

	for _, level := range levels {
		for _, l := range model.Limits {
			// Holds is "runs" or "gpus" for a concurrency limit, and empty for other limits, such as budgets.
			if l.Holds == "" {
				continue
			}

			scope := RunScope{Workspace: level.workspace}
			if l.IsPerUser() {
				scope.User = user
			}
			if value := *model.LimitIn(level.limits, l); value != nil {
				limits = append(limits, activeLimit{Limit: l, scope: scope, value: *value})
			}
		}
	}
	return limits
}

// hasClusterLimit reports whether the cluster limits concurrent runs or GPUs.
func hasClusterLimit(in memdb.Reader) bool {
	// An empty workspace has no limits of its own, so only the cluster's are left.
	return len(activeLimitsOf(in, &model.Workspace{}, "")) > 0
}

// describe returns who the limit applies to and the CLI command that changes the limit, for use in error messages.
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
func checkSizeLimits(in memdb.Reader, request admissionRequest) *model.Error {
	for _, limit := range activeLimitsOf(in, request.workspace, request.user) {
		needs := request.needs.milli(limit.Limit) * int64(max(1, request.gangSize))
		if request.exempt || needs <= limit.value*milliPerUnit {
			continue
		}

		subject := "run"
		if request.gangSize > 1 {
			subject = "gang"
		}
		holder, command := limit.describe(request.workspace)
		return model.Errorf(model.CodeConcurrency, "%s needs %s, but %s is limited to %d at a time",
			subject, countMilli(needs, limit.Unit), holder, limit.value).
			Advise("Request fewer, or ask an admin to raise the limit: `%s`", command)
	}
	return nil
}

// countMilli formats an amount that is given in thousandths of a unit, as in "1 GPU" or "0.5 GPUs".
func countMilli(milli int64, unit string) string {
	if milli == milliPerUnit {
		return words.Count(1, unit)
	}
	return words.Milli(milli) + " " + unit + "s"
}

// checkActiveLimits checks that a user in w can take the runs and GPUs in needs without exceeding a concurrency limit.
// held returns what a scope is already using.
func checkActiveLimits(
	in memdb.Reader, w *model.Workspace, user string, needs RunTotals, held func(RunScope) RunTotals,
) *model.Error {
	for _, limit := range activeLimitsOf(in, w, user) {
		used := held(limit.scope).milli(limit.Limit)
		needed := needs.milli(limit.Limit)
		if needed == 0 || used+needed <= limit.value*milliPerUnit {
			continue
		}

		holder, command := limit.describe(w)
		var err *model.Error
		if limit.Holds == "runs" {
			err = model.Errorf(model.CodeConcurrency, "run limit reached (%d): %s has %s running or queued",
				limit.value, holder, words.Milli(used))
		} else {
			err = model.Errorf(model.CodeConcurrency, "%s limit reached: needs %s, but %s is using %s of %d",
				limit.Unit, words.Milli(needed), holder, words.Milli(used), limit.value)
		}
		return err.Advise("Stop a run (see `berth ps`), or ask an admin to raise the limit: `%s`", command)
	}
	return nil
}

// WouldExceedLimits reports whether a concurrency limit would deny one more run for a user. placed holds the totals
// of other runs that are about to be placed, which are counted as if they were already active.
func (v View) WouldExceedLimits(workspace, user string, needs *model.Resources, placed map[RunScope]RunTotals) bool {
	w := v.Workspace(workspace)
	if w == nil {
		return false
	}

	held := func(scope RunScope) RunTotals { return CountRuns(v.txn, scope, RunsActive).plus(placed[scope]) }
	return checkActiveLimits(v.txn, w, user, runTotalsOf(needs), held) != nil
}

// GPUShortfall describes a workspace or cluster GPU limit that has some GPUs free, but too few for a particular run.
type GPUShortfall struct {
	// Workspace is the ID of the workspace that has the limit, or empty if it is the cluster's limit.
	Workspace string
	// MissingMilli is how much more has to be free, in thousandths of a GPU.
	MissingMilli int64
}

// FindGPUShortfall returns the first shortfall that holds back a run and its whole gang. It returns nil if no limit
// holds the run back, or if any limit that does isn't a shortfall. To be a shortfall, a limit must count GPUs, be
// shared by all users, have some room left, and be high enough for the run to fit eventually.
func FindGPUShortfall(in memdb.Reader, run *model.Run) (shortfall *GPUShortfall) {
	var needs RunTotals
	needs.Add(&run.Resources, int64(max(1, run.Size)))

	workspace := workspaces.Get(in, "id", run.Workspace)
	for _, limit := range activeLimitsOf(in, workspace, run.User) {
		allowed := limit.value * milliPerUnit
		free := allowed - CountRuns(in, limit.scope, RunsActive).milli(limit.Limit)
		needed := needs.milli(limit.Limit)
		if needed == 0 || needed <= free {
			continue
		}

		sharedGPULimit := limit.Holds == "gpus" && !limit.IsPerUser()
		isShortfall := sharedGPULimit && free > 0 && needed <= allowed
		if !isShortfall {
			return nil
		}
		if shortfall == nil {
			shortfall = &GPUShortfall{Workspace: limit.scope.Workspace, MissingMilli: needed - free}
		}
	}
	return shortfall
}

// waitsForJobs reports whether a new interactive run that exceeds a limit should be queued instead of rejected. It's
// queued if it would fit once these active runs are gone:
//   - the runs that it can preempt;
//   - the jobs that would keep the limit full. Rejecting the run because of them would be unfair: every retry would
//     fail too, because the next job would take each GPU as soon as it became free.
func (t runRules) waitsForJobs(run *model.Run) bool {
	isOwnJob := func(r *model.Run) bool { return r.Kind == model.KindJob && r.User == run.User }
	const heldBackByLimit = true
	canPreemptForGuarantee := HasPreemptReason(t, run, model.PreemptForGuarantee, heldBackByLimit)
	hasWaitingJobs := memdb.First(memdb.Filter(t.view().PendingRuns(), isOwnJob)) != nil

	// waitsFor reports whether other is a run that the new run can wait for or preempt. It can wait for other users'
	// jobs. It can wait for its own user's jobs only if more of those are queued, or if they are tasks of an array.
	waitsFor := func(other *model.Run) bool {
		activeJob := other.Kind == model.KindJob && other.Phase.IsActive()
		if activeJob && (!isOwnJob(other) || hasWaitingJobs || other.Array != "") {
			return true
		}
		// A workspace can preempt runs to get the GPUs that are guaranteed to it. Against returns 0 if other is exempt.
		if canPreemptForGuarantee && model.PreemptForGuarantee.Against(other, run) != 0 {
			return true
		}
		return other.IsPreemptibleBy(run.Workspace, run.Priority)
	}

	// Check the limits as if the runs that waitsFor accepts were already gone.
	held := func(scope RunScope) RunTotals {
		totals := CountRuns(t, scope, RunsActive).RunTotals
		if scope.Workspace != "" {
			// A workspace's limits also count queued runs: everyone's for the run limit, and the user's own for GPUs.
			ownScope := RunScope{Workspace: scope.Workspace, User: run.User}
			totals.Runs += CountRuns(t, scope, RunsWaiting).Runs
			totals.Resources.GPUMilli += CountRuns(t, ownScope, RunsWaiting).Resources.GPUMilli
		}
		for other := range runs.Scan(t, "node") {
			if scope.includes(other) && waitsFor(other) {
				totals.Add(&other.Resources, -1)
			}
		}
		return totals
	}
	return checkActiveLimits(t, t.workspace(run.Workspace), run.User, runTotalsOf(&run.Resources), held) == nil
}

// CheckReplacement returns the concurrency limit that would deny run even after replaced has finished, or nil.
func (v View) CheckReplacement(run, replaced *model.Run) *model.Error {
	return v.checkLimitsWithout(run, replaced)
}

// checkLimitsWithout checks the concurrency limits for run, as if replaced had already finished. The two can be the
// same run.
func (v View) checkLimitsWithout(run, replaced *model.Run) *model.Error {
	if isExemptFromLimits(v, run, run.Devices, v.At()) {
		return nil
	}

	held := func(scope RunScope) RunTotals {
		totals := CountRuns(v, scope, RunsActive).RunTotals
		if replaced.Phase.IsActive() {
			totals.Add(&replaced.Resources, -1)
		}
		return totals
	}
	return checkActiveLimits(v, v.Workspace(run.Workspace), run.User, runTotalsOf(&run.Resources), held)
}
