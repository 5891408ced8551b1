package state

import (
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// month counts the runs of a workspace that were first placed in a UTC month. Rows with a user count the external runs of
// this user: programs outside of berth that count for the workspace's limits.
type month struct {
	Workspace string `cbor:"1,keyasint"`
	Month     int    `cbor:"2,keyasint"` // year × 100 + month
	Runs      int64  `cbor:"3,keyasint"`
	User      string `cbor:"4,keyasint,omitempty"`
}

var months = memdb.NewTable("months", func(m *month) []byte { return monthKey(m.Workspace, m.User, m.Month) })

func monthKey(workspace, user string, m int) []byte { return memdb.Key(workspace, uint64(m), user) } // #nosec G115 -- after 1970

// monthlyRuns returns the number of runs of a workspace, or of the external runs of a member.
func monthlyRuns(in memdb.Reader, workspace, user string, m int) int64 {
	if row := months.Get(in, "id", monthKey(workspace, user, m)); row != nil {
		return row.Runs
	}
	return 0
}

// countMonthlyRun counts a run for the month of the first placement; the caller writes the run. An automatic restart
// doesn't count again: its run is created with CountedForMonth set.
func (t *entryTx) countMonthlyRun(n *model.Run) {
	if n.CountedForMonth {
		return
	}
	n.CountedForMonth, n.Month = true, model.Month(t.at)
	months.Put(t, &month{Workspace: n.Workspace, Month: n.Month, Runs: monthlyRuns(t, n.Workspace, "", n.Month) + 1})
}

func checkMonthlyRuns(in memdb.Reader, q admissionRequest) *model.Error {
	limit := monthlyLimit(q.workspace)
	if limit == nil || q.counted {
		return nil
	}
	if n := monthlyRuns(in, q.workspace.ID, "", model.Month(q.at)); n >= *limit {
		return model.Errorf(model.CodeMonthlyRuns, "monthly run limit reached: workspace %s has used %d of %d (%s plan, resets at %s)",
			q.workspace.Slug, n, *limit, q.workspace.Plan, words.Time(monthEnd(q.at)))
	}
	return nil
}

// monthlyLimit returns the limit of the workspace or of its plan, whichever is lower; nil: no limit.
func monthlyLimit(w *model.Workspace) *int64 {
	if ofPlan := w.Plan.Limits().MonthlyRuns; model.IsAbove(w.Limits.MonthlyRuns, ofPlan) {
		return ofPlan
	}
	return w.Limits.MonthlyRuns
}

func monthEnd(at time.Time) time.Time {
	y, m, _ := at.Date()
	return time.Date(y, m+1, 1, 0, 0, 0, 0, time.UTC)
}

// MonthlyRuns returns the number of runs of a workspace that were first placed this month.
func (m Costs) MonthlyRuns(workspace string) int64 {
	return monthlyRuns(m, workspace, "", model.Month(m.at))
}
