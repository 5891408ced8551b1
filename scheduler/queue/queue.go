// Package queue determines which pending runs are eligible for placement, and in what order.
package queue

import (
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// admissionKey holds every property of a pending run that affects whether limits and budgets admit it.
type admissionKey struct {
	workspace, user string
	budget          string // the job's ID, if it has its own budget
	gpuMilli        int64
	gangSize        int
	countedForMonth bool

	// The kind of GPU decides whether the run can use a reservation, where limits don't apply.
	gpuType, gpuVendor string
	gpuMemoryMiB       int64
}

func admissionKeyOf(r *model.Run) admissionKey {
	return admissionKey{
		workspace:       r.Workspace,
		user:            r.User,
		budget:          r.BudgetID(),
		gpuMilli:        state.ResourceTotalsOf(&r.Resources).GPUMilli,
		gangSize:        r.Size,
		countedForMonth: r.CountedForMonth,
		gpuType:         r.Resources.GPUType,
		gpuVendor:       r.Resources.GPUVendor,
		gpuMemoryMiB:    r.Resources.GPUMemoryMiB,
	}
}

// Eligible returns the runs that may be placed now, oldest first. It omits restarts that aren't due yet, and runs that
// are blocked by a limit or a volume. If report isn't nil, it's called with each blocked run and the reason.
//
// There are two exceptions for limits on concurrent runs or GPUs:
//   - A run that might preempt others to get under the limit is returned and not reported.
//   - A run for which a GPU limit has some headroom, but not enough (state.GPUShortfall), is both returned and
//     reported, so that the scheduler can keep smaller runs from taking that headroom. Of a user's identical runs, only
//     the first is returned.
func (p Pending) Eligible(
	view state.View, now time.Time, report func(*model.Run, state.Suggestion),
) (runs []*model.Run) {
	denials := map[admissionKey]*model.Error{}
	var lastKey admissionKey
	var lastDenial *model.Error

	// checkAdmission returns why limits or budgets deny r, or nil if they admit it. It only does the check for the
	// first run with each key, and reports whether r is that run.
	checkAdmission := func(r *model.Run) (denial *model.Error, isFirst bool) {
		key := admissionKeyOf(r)
		if key == lastKey { // true for most runs in a long queue, and cheaper than the map
			return lastDenial, false
		}

		denial, known := denials[key]
		if !known {
			denial = view.CheckAdmission(r, nil, now)
			denials[key] = denial
		}
		lastKey, lastDenial = key, denial
		return denial, !known
	}

	reportWait := func(r *model.Run, reason, message string) {
		if report != nil {
			report(r, state.Suggestion{Kind: state.SuggestWait, Reason: reason, Message: message})
		}
	}

	for _, r := range p.Runs {
		if r.NotBefore.After(now) {
			continue
		}

		denial, isFirst := checkAdmission(r)
		if denial == nil {
			if reason, message := state.VolumeBlocker(view, r); reason != "" {
				reportWait(r, reason, message)
			} else {
				runs = append(runs, r)
			}
			continue
		}

		// The run is denied, so it's only returned if one of the two exceptions applies.
		overLimit := denial.Code == model.CodeConcurrency
		hasShortfall := overLimit && isFirst && state.FindGPUShortfall(view, r) != nil
		if mayMakeRoom(view, r, denial) {
			runs = append(runs, r)
			continue
		}
		if hasShortfall {
			runs = append(runs, r)
		}
		reportWait(r, string(denial.Code), denial.Message)
	}
	return runs
}

// mayMakeRoom reports whether a run that a limit denies might preempt others, and isn't blocked by anything else.
func mayMakeRoom(view state.View, run *model.Run, denial *model.Error) bool {
	if denial == nil || denial.Code != model.CodeConcurrency || !state.MightPreemptForLimit(view, run) {
		return false
	}
	reason, _ := state.VolumeBlocker(view, run)
	return reason == ""
}

// Overdue returns the runs that become overdue now, which means that they've waited long enough to take precedence over
// fair share. Of each person's runs that have waited that long, only the oldest is considered.
func (p Pending) Overdue(view state.View, now time.Time) (runs []*model.Run) {
	decided := map[string]bool{}
	for _, r := range p.Runs {
		person := state.PersonOf(view, r.User)
		if !state.HasWaitedLong(r, now) || decided[person] {
			continue
		}

		decided[person] = true
		if state.CanBecomeOverdue(view, r, now) {
			runs = append(runs, r)
		}
	}
	return runs
}

// Ahead returns the runs that are ahead of run in the queue. eligible is the queue, which doesn't have to include run.
func Ahead(view state.View, eligible []*model.Run, run *model.Run) []*model.Run {
	isRun := func(r *model.Run) bool { return r.ID == run.ID }
	if !slices.ContainsFunc(eligible, isRun) {
		eligible = append(eligible, run)
	}
	sorted := Sort(view, eligible)
	return sorted[:slices.IndexFunc(sorted, isRun)]
}

// A queue is long if more than maxShortQueue runs are waiting for something other than a limit, or if more than
// maxShortQueue+maxDeniedShort runs are waiting in total.
const (
	maxShortQueue  = 100
	maxDeniedShort = 1000
)

// IsLong reports whether the queue is so long that computing a run's position would be too slow.
func IsLong(view state.View) bool {
	undenied := 0
	all := 0
	for r := range view.PendingRuns() {
		all++
		if !model.Code(r.Reason).IsAdmission() {
			undenied++
		}
		if undenied > maxShortQueue || all > maxShortQueue+maxDeniedShort {
			return true
		}
	}
	return false
}
