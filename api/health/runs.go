package health

import (
	"maps"
	"slices"
	"time"

	"berth/api"
	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/model/message"
)

// The limits are those of the alerts in packaging/prometheus/alerts.yml.
const (
	startFailureWindow = 30 * time.Minute
	minStartFailures   = 3
	maxPendingTime     = time.Hour
	maxReleaseTime     = 15 * time.Minute
	unpaidWindow       = time.Hour
)

// nodeStarts has the recent starts of one node.
type nodeStarts struct {
	failures    map[string][]*model.Run // by reason: runs that have failed, and runs whose start the node tries again
	lastSuccess time.Time
}

func (s *nodeStarts) add(run *model.Run, now time.Time) {
	if run.Times.Running.After(s.lastSuccess) {
		s.lastSuccess = run.Times.Running
	}
	hasFailed := run.Phase == model.PhaseFailed && now.Sub(run.Times.Ended) < startFailureWindow
	isRetried := !run.Phase.IsTerminal() && run.Times.Running.IsZero()
	if (hasFailed || isRetried) && (slices.Contains(model.HostStartFailures, run.Reason) || slices.Contains(model.AmbiguousStartFailures, run.Reason)) {
		s.failures[run.Reason] = append(s.failures[run.Reason], run)
	}
}

// checkRuns finds nodes where starts fail, runs that have run longer than the budgets had paid for, and runs that have
// waited long in the queue.
func (f *findings) checkRuns(v *api.View) {
	now, starts := v.Now(), map[string]*nodeStarts{}
	var unpaid time.Duration
	var lateRun *model.Run
	waiting := 0
	for run := range v.AllRuns() {
		if run.UnpaidMS > 0 && now.Sub(run.Times.Ended) < unpaidWindow {
			unpaid += time.Duration(run.UnpaidMS) * time.Millisecond
			lateRun = run
		}
		if run.Phase == model.PhasePending {
			if now.Sub(run.Times.Created) > maxPendingTime {
				waiting++
			}
			continue
		}
		if starts[run.Node] == nil {
			starts[run.Node] = &nodeStarts{failures: map[string][]*model.Run{}}
		}
		starts[run.Node].add(run, now)
	}
	for n := range v.Nodes() {
		if s := starts[n.ID]; s != nil {
			f.checkStarts(n, s, now)
		}
	}
	if unpaid > time.Second {
		f.add(aboutCluster(model.SeverityWarning, "time_unpaid", "berth runs get "+lateRun.ID),
			message.New("in the last hour, runs have lived %s beyond their paid time", words.Duration(unpaid)).
				Advise("check the guard and the load of their hosts"))
	}
	if waiting > 0 {
		f.add(aboutCluster(model.SeverityInfo, "runs_pending_long", "berth queue"),
			message.New("runs that have waited for more than an hour: %d", waiting).Then("To see why: `berth queue`"))
	}
}

// checkStarts adds a warning for each reason of failed starts on a node. A single failure counts only if users can't
// cause it, and if no run has started on the node since.
func (f *findings) checkStarts(n *model.Node, s *nodeStarts, now time.Time) {
	failedAt := func(run *model.Run) time.Time {
		if run.Phase.IsTerminal() {
			return run.Times.Ended
		}
		return now
	}
	for _, reason := range slices.Sorted(maps.Keys(s.failures)) {
		runs := s.failures[reason]
		latest := slices.MaxFunc(runs, func(a, b *model.Run) int { return failedAt(a).Compare(failedAt(b)) })
		about := aboutNode(n, model.SeverityWarning, codeStartsFail, reason)
		about.More = "berth runs get " + latest.ID
		if slices.Contains(model.HostStartFailures, reason) && failedAt(latest).After(s.lastSuccess) {
			about.Severity = model.SeverityError
		} else if len(runs) < minStartFailures {
			continue
		}
		f.add(about, message.New("starts fail on node %s (%s), %d in the last half hour, the latest at %s: %s",
			n.Name, reason, len(runs), words.Time(failedAt(latest)), latest.Message).
			Then("Run sudo berth doctor there; to keep runs away: `berth node cordon %s`", n.Name))
	}
}

// checkReleases finds a GPU that an ended run has held for long.
func (f *findings) checkReleases(v *api.View, n *model.Node) {
	for d := range v.NodeDevices(n.ID) {
		for _, holder := range d.Holders {
			run := v.Run(holder.Run)
			hasEndedLongAgo := run != nil && run.Phase.IsTerminal() && v.Now().Sub(run.Times.Ended) > maxReleaseTime
			if d.State == gpu.Releasing && hasEndedLongAgo {
				about := aboutNode(n, model.SeverityWarning, codeDeviceReleasing, "")
				about.More = "berth device get " + d.UUID
				f.add(about, message.New("%s isn't free, though its run ended at %s",
					d.NameOn(n.Name), words.Time(run.Times.Ended)).
					Advise("check containerd there"))
				return
			}
		}
	}
}
