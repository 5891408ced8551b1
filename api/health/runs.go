package health

import (
	"maps"
	"slices"
	"time"

	"berth/api"
	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// These thresholds match the alerts in packaging/prometheus/alerts.yml.
const (
	startFailureWindow = 30 * time.Minute // how long a failed start counts against its node
	minStartFailures   = 3                // how many starts must fail for the same reason, if users could be the cause
	maxPendingTime     = time.Hour        // how long a run can be queued without a warning
	maxReleaseTime     = 15 * time.Minute // how long a finished run can hold a GPU without a warning
	unpaidWindow       = time.Hour        // how long to report unpaid time, which is run time beyond the reserved budget
)

// hasStartFailed reports whether a run recently failed to start, or its node is retrying a failed start.
func hasStartFailed(run *model.Run, now time.Time) bool {
	failedRecently := run.Phase == model.PhaseFailed && now.Sub(run.Times.Ended) < startFailureWindow
	retrying := run.Phase.IsActive() && run.Times.Running.IsZero()
	return (failedRecently || retrying) && model.IsStartFailure(run.Reason)
}

// checkRuns warns about nodes on which starts fail, runs that exceeded their budgeted time, and runs that have been
// queued for a long time.
func (f *findings) checkRuns(v *api.View) {
	now := v.Now()
	since := now.Add(-max(unpaidWindow, startFailureWindow))

	// Go through the recently finished runs, to collect failed starts and add up the unpaid time.
	failures := map[string][]*model.Run{} // keyed by node ID
	var unpaid time.Duration
	var unpaidRun *model.Run // one of the runs with unpaid time, as an example for the warning
	for run := range v.TroubledRuns(since) {
		if run.UnpaidMS > 0 && now.Sub(run.Times.Ended) < unpaidWindow {
			unpaid += time.Duration(run.UnpaidMS) * time.Millisecond
			unpaidRun = run
		}
		if hasStartFailed(run, now) {
			failures[run.Node] = append(failures[run.Node], run)
		}
	}

	for n := range v.Nodes() {
		// Also count the runs that the node is still retrying.
		failed := failures[n.ID]
		for run := range v.NodeRuns(n.ID) {
			if run.Phase.IsActive() && hasStartFailed(run, now) {
				failed = append(failed, run)
			}
		}
		f.checkStarts(v, n, failed)
	}

	waiting := 0
	for run := range v.PendingRuns() {
		if now.Sub(run.Times.Created) > maxPendingTime {
			waiting++
		}
	}

	if unpaid > time.Second {
		f.add(aboutCluster(model.SeverityWarning, "time_unpaid", "berth get "+unpaidRun.ID),
			message.New("runs exceeded their budgeted time by %s in the last hour", words.Duration(unpaid)).
				Advise("Check berth-guard and the load on their nodes"))
	}

	if waiting > 0 {
		f.add(aboutCluster(model.SeverityInfo, "runs_pending_long", "berth queue"),
			message.New("%s queued for over an hour", words.Count(waiting, "run")).Advise("To see why: `berth queue`"))
	}
}

// checkStarts adds one warning for each reason why starts have failed on a node. It normally takes minStartFailures
// failures. A single one is enough if the node looks broken: users can't cause that kind of failure, and no run has
// started on the node since.
func (f *findings) checkStarts(v *api.View, n *model.Node, failures []*model.Run) {
	byReason := map[string][]*model.Run{}
	for _, run := range failures {
		byReason[run.Reason] = append(byReason[run.Reason], run)
	}

	failedAt := func(run *model.Run) time.Time {
		if run.Phase.IsTerminal() {
			return run.Times.Ended
		}
		return v.Now() // the node is still retrying the start
	}

	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		runs := byReason[reason]
		latest := slices.MaxFunc(runs, func(a, b *model.Run) int { return failedAt(a).Compare(failedAt(b)) })

		nodeBroken := slices.Contains(model.NodeStartFailures, reason) && !v.HasRunStartedSince(n.ID, failedAt(latest))
		if !nodeBroken && len(runs) < minStartFailures {
			continue
		}

		about := aboutNode(n, model.SeverityWarning, codeStartsFail, reason)
		about.More = "berth get " + latest.ID
		if nodeBroken {
			about.Severity = model.SeverityError
		}

		f.add(about,
			message.New("runs are failing to start on node %s (%s): %d in the last 30m, most recently at %s: %s",
				n.Name, reason, len(runs), words.Time(failedAt(latest)), latest.Message).
				Advise("Run sudo berth admin doctor on that node. To stop scheduling on it: `berth admin node cordon %s`",
					n.Name))
	}
}

// checkReleases warns if one of a node's GPUs is still held by a run that finished long ago.
func (f *findings) checkReleases(v *api.View, n *model.Node) {
	for d := range v.NodeDevices(n.ID) {
		for _, holder := range d.Holders {
			run := v.Run(holder.Run)
			endedLongAgo := run != nil && run.Phase.IsTerminal() && v.Now().Sub(run.EndReportedAt()) > maxReleaseTime
			if d.State == gpu.Releasing && endedLongAgo {
				about := aboutNode(n, model.SeverityWarning, codeDeviceReleasing, "")
				about.More = v.WithHardwareNames("berth admin device get " + d.UUID)
				f.add(about, message.New("%s still hasn't been released, although its run finished at %s",
					v.DeviceName(d), words.Time(run.Times.Ended)).
					Advise("Check containerd on that node"))
				return
			}
		}
	}
}
