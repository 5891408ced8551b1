package state

import (
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A month is a row that counts how many of a workspace's runs were first placed on a node in one UTC month. A row with
// User set counts only that user's external runs, which execute outside berth but count toward the workspace's limits.
type month struct {
	Workspace string `cbor:"1,keyasint"`
	Month     int    `cbor:"2,keyasint"` // year × 100 + month
	Runs      int64  `cbor:"3,keyasint"`
	User      string `cbor:"4,keyasint,omitempty"`
}

var months = memdb.NewTable("months", func(m *month) []byte { return monthKey(m.Workspace, m.User, m.Month) })

func monthKey(workspace, user string, m int) []byte {
	return memdb.Key(workspace, uint64(m), user) // #nosec G115 -- after 1970
}

// monthlyRuns returns how many runs a workspace had in the given month. If user isn't empty, it returns the number of
// that user's external runs instead.
func monthlyRuns(in memdb.Reader, workspace, user string, yearMonth int) int64 {
	if row := months.Get(in, "id", monthKey(workspace, user, yearMonth)); row != nil {
		return row.Runs
	}
	return 0
}

// countMonthlyRun counts a run toward the current month when it is first placed. An automatic restart isn't counted
// again, because its run is created with CountedForMonth set. The caller must store run.
func (t *entryTx) countMonthlyRun(run *model.Run) {
	if run.CountedForMonth {
		return
	}
	run.CountedForMonth = true
	run.Month = model.Month(t.at)

	count := monthlyRuns(t, run.Workspace, "", run.Month)
	months.Put(t, &month{Workspace: run.Workspace, Month: run.Month, Runs: count + 1})
}

// checkMonthlyRuns denies a run that hasn't been counted yet if its workspace has reached its monthly run limit.
func checkMonthlyRuns(in memdb.Reader, request admissionRequest) *model.Error {
	w := request.workspace
	limit := monthlyLimit(w)
	if limit == nil || request.counted {
		return nil
	}

	used := monthlyRuns(in, w.ID, "", model.Month(request.at))
	if used >= *limit {
		return model.Errorf(model.CodeMonthlyRuns,
			"monthly run limit reached: workspace %s has used %d of %d (%s plan, resets at %s)",
			w.Slug, used, *limit, w.Plan, words.Time(monthEnd(request.at)))
	}
	return nil
}

// monthlyLimit returns the lower of w's own monthly run limit and its plan's, or nil if neither has one.
func monthlyLimit(w *model.Workspace) *int64 {
	planLimit := w.Plan.Limits().MonthlyRuns
	if model.IsAbove(w.Limits.MonthlyRuns, planLimit) {
		return planLimit
	}
	return w.Limits.MonthlyRuns
}

// monthEnd returns the start of the following month, which is when the monthly limit resets.
func monthEnd(at time.Time) time.Time {
	y, m, _ := at.Date()
	return time.Date(y, m+1, 1, 0, 0, 0, 0, time.UTC)
}

// MonthlyRuns returns how many of a workspace's runs were first placed this month.
func (m Costs) MonthlyRuns(workspace string) int64 {
	return monthlyRuns(m, workspace, "", model.Month(m.at))
}
