package state

import (
	"slices"
	"time"

	"berth/model"
)

// Containers keep running while berthd is down or their node is cut off, so a report can arrive long after what it
// describes. The run then gets the time at which it happened. Events, restarts and retention warnings still count from
// the report.

// usualReportDelay is how long a report may take without counting as late.
const usualReportDelay = 2 * time.Second

// phaseTime returns the cluster time at which a run entered the phase in a report. sent is when the node sent the
// report. Only the node's boot clock is used, because its wall clock may be wrong.
func (t runRules) phaseTime(run *model.Run, r *model.RunReport, sent model.BootTimestamp) time.Time {
	if r.At.BootID == "" {
		return t.at
	}

	at := t.at
	lived := time.Duration(r.LivedMS) * time.Millisecond
	if r.At.BootID == sent.BootID {
		at = t.at.Add(-time.Duration(sent.BoottimeMS-r.At.BoottimeMS) * time.Millisecond)
	} else if !run.Times.Starting.IsZero() {
		at = run.Times.Starting.Add(lived) // the clock of an earlier boot can't be compared with sent
	}

	// The report may also have been held up after it was sent, such as by an election. But a process that ran without
	// a break can't have exited later than its lifetime after it was seen running.
	ranWithoutBreak := !run.Times.Running.IsZero() && r.LocalRestarts.Total == 0
	if r.ExitCode != nil && ranWithoutBreak {
		at = earliest(at, run.Times.Running.Add(lived))
	}

	at = latestOf(at, run.Since)
	if t.at.Sub(at) <= usualReportDelay {
		return t.at
	}
	return at
}

// statusTime returns when an instance got the status that this entry gives it. run is its latest run, or nil.
func (t instanceRules) statusTime(inst *model.Instance, run *model.Run) time.Time {
	if !t.hasLateReport {
		return t.at
	}

	var deciding []*model.Run
	switch {
	case inst.JobArray != nil:
		if inst.JobArray.HasEnded() {
			// The IDs of an array's tasks begin with the array's ID.
			inArray := func(r *model.Run) bool { return r.Array == inst.ID }
			deciding = slices.Collect(takeWhile(runs.ScanFrom(t, "task", inst.ID), inArray))
		}
	case inst.IsGang():
		for _, rank := range gangRanks(t, inst) {
			deciding = append(deciding, t.latestRun(rank))
		}
	default:
		deciding = append(deciding, run)
	}

	at := inst.Since
	followsLateReport := false
	for _, r := range deciding {
		if r == nil {
			return t.at
		}
		at = latestOf(at, r.Since)
		followsLateReport = followsLateReport || r.ReportedAt.Equal(t.at)
	}

	if !followsLateReport {
		return t.at
	}
	return earliest(at, t.at)
}
