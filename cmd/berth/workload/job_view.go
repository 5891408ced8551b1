package workload

import (
	"fmt"
	"strconv"

	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// latestRunText applies show to the latest run, or returns "" for a job that was never started.
func latestRunText(j *model.Instance, show func(*model.RunSummary) string) string {
	if j.LatestRun == nil {
		return ""
	}
	return show(j.LatestRun)
}

// attemptText returns the number of the current attempt. If restarts are limited, it adds the highest possible number,
// as in "2/4".
func attemptText(j *model.Instance) string {
	if j.JobArray != nil {
		return ""
	}

	text := strconv.Itoa(j.Attempts)
	limitedRestarts := j.RestartPolicy.ShouldRestart(model.PhaseFailed) && j.RestartPolicy.MaxRestarts > 0
	if limitedRestarts && j.TimeoutRestarts == 0 { // restarts after a timeout don't count toward the limit
		text += fmt.Sprintf("/%d", j.Attempts+retriesLeft(j))
	}
	return text
}

// isRestartedJob reports whether i is a job that's past its first attempt. Other instances, such as notebooks, are
// restarted all the time, so their attempts aren't worth pointing out.
func isRestartedJob(i *model.Instance) bool { return i.Kind == model.KindJob && i.Attempts > 1 }

// retriesLeft returns how many more restarts the restart policy allows.
func retriesLeft(j *model.Instance) int {
	left := j.RestartPolicy.MaxRestarts
	if j.LatestRun != nil {
		left -= j.LatestRun.Restarts
	}
	return max(left, 0)
}

func retriesText(j *model.Instance) string {
	switch {
	case !j.RestartPolicy.ShouldRestart(model.PhaseFailed):
		return "none"
	case j.RestartPolicy.MaxRestarts == 0:
		return "unlimited"
	}
	return fmt.Sprintf("%d of %d", retriesLeft(j), j.RestartPolicy.MaxRestarts)
}

// totalCostText returns the cost of all runs of an instance, or "" if no run had a price.
func totalCostText(i *model.Instance) string {
	if i.Cost == 0 && (i.LatestRun == nil || i.LatestRun.Rate == 0) {
		return ""
	}
	return words.Money(i.Cost)
}

// jobSections describes a job's remaining restarts, and when its latest run r started and finished.
func jobSections(j *model.Instance, r *model.Run) []output.Section {
	return []output.Section{
		{Label: "Restarts left", Text: retriesText(j)},
		{Label: "Earliest start", Text: notBeforeText(r)},
		{Label: "Started", Text: output.Time(r.Times.Running)},
		{Label: "Finished", Text: output.Time(r.Times.Ended)},
	}
}

// notBeforeText returns the earliest time at which a pending retry can start.
func notBeforeText(r *model.Run) string {
	if r.Phase != model.PhasePending {
		return ""
	}
	return output.Time(r.NotBefore)
}
