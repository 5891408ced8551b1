// Package queue determines which pending runs are eligible for placement, and in what order.
package queue

import (
	"slices"
	"time"

	"berth/model"
	"berth/state"
)

// admissionKey has all properties of a pending run on which admission (the check of limits and budgets) depends.
type admissionKey struct {
	workspace, user string
	array           string // has a budget of its own
	gpuMilli        int64
	gangSize        int
	countedForMonth bool
	// The kind of GPUs decides whether the run can use a reservation, in which limits don't apply.
	gpuType, gpuVendor string
	gpuMemoryMiB       int64
}

// Eligible returns the runs that may be placed now, oldest first. It omits restarts that aren't due, and runs that a
// limit or a volume blocks. report is called for each blocked run with the reason; report may be nil.
//
// There are two exceptions under a limit on concurrent runs or GPUs. If other runs would make room for a run, the run is
// returned and not reported. And a GPU limit may have some room, but too little for a run (state.GPUShortfall). Such a run
// is reported and also returned, so that the scheduler can keep smaller runs from taking the room. Of several equal runs
// of a user, only the first is returned.
func (p Pending) Eligible(view state.View, now time.Time, report func(*model.Run, state.Suggestion)) (runs []*model.Run) {
	denials := map[admissionKey]*model.Error{}
	var lastKey admissionKey // in a long queue, most runs have the key of the run before
	var denial *model.Error
	for _, r := range p.Runs {
		if r.NotBefore.After(now) {
			continue
		}

		hasShortfall := false
		key := admissionKey{r.Workspace, r.User, r.BudgetID(), state.ResourceTotalsOf(&r.Resources).GPUMilli, r.Size, r.CountedForMonth,
			r.Resources.GPUType, r.Resources.GPUVendor, r.Resources.GPUMemoryMiB}

		if key != lastKey {
			known := false
			denial, known = denials[key]
			if !known {
				denial = view.CheckAdmission(r, nil, now)
				denials[key] = denial
				hasShortfall = denial != nil && denial.Code == model.CodeConcurrency && state.FindGPUShortfall(view, r) != nil
			}
			lastKey = key
		}

		var reason, message string
		if denial != nil {
			reason = string(denial.Code)
			message = denial.Message
		} else {
			reason, message = state.VolumeBlocker(view, r)
		}

		if mayMakeRoom(view, r, denial) {
			runs = append(runs, r)
			continue
		}

		if reason == "" || hasShortfall {
			runs = append(runs, r)
		}
		if reason != "" && report != nil {
			report(r, state.Suggestion{Kind: state.SuggestWait, Reason: reason, Message: message})
		}
	}
	return runs
}

// mayMakeRoom reports whether other runs would make room for a run that a limit denies, and nothing else blocks the run.
func mayMakeRoom(view state.View, run *model.Run, denial *model.Error) bool {
	if denial == nil || denial.Code != model.CodeConcurrency || !state.MayMakeRoom(view, run) {
		return false
	}
	reason, _ := state.VolumeBlocker(view, run)
	return reason == ""
}

// Overdue returns the runs that become overdue now: at most one for each person, the oldest.
func (p Pending) Overdue(view state.View, now time.Time) (runs []*model.Run) {
	isDecided := map[string]bool{}
	for _, r := range p.Runs {
		if person := state.PersonOf(view, r.User); state.HasWaitedLong(r, now) && !isDecided[person] {
			isDecided[person] = true
			if state.MayBecomeOverdue(view, r, now) {
				runs = append(runs, r)
			}
		}
	}
	return runs
}

// Ahead returns the runs that are before a run in the queue. eligible is the queue; the run
// itself may be missing there.
func Ahead(view state.View, eligible []*model.Run, run *model.Run) []*model.Run {
	isRun := func(r *model.Run) bool { return r.ID == run.ID }
	if !slices.ContainsFunc(eligible, isRun) {
		eligible = append(eligible, run)
	}
	sorted := Sort(view, eligible)
	return sorted[:slices.IndexFunc(sorted, isRun)]
}

// A queue is long if more than maxShortQueue runs wait for other reasons than a limit, or if more than
// maxShortQueue+maxDeniedShort runs wait in total.
const (
	maxShortQueue  = 100
	maxDeniedShort = 1000
)

// IsLong reports whether so many runs wait that the position of one run in the queue takes too long to compute.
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
