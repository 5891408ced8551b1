package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"berth/state"
)

// History is the status of the cleanup of old runs. See docs/operators/history.md.
type History struct {
	// Retention is how long finished runs are kept.
	Retention time.Duration
	// Failed is true if the last export of finished runs failed. Those runs aren't deleted until an export succeeds.
	Failed bool
}

var (
	historyRetention = gauge("history_retention_seconds", "How long finished runs are kept, in seconds. Leader only.")
	historyOldest    = gauge("history_oldest_run_timestamp_seconds",
		"Unix time when the oldest retained run finished, or 0 if none. Leader only.")
	historyFailed = gauge("history_export_failed",
		"Whether the last export of the run history failed. Finished runs aren't deleted until an export succeeds. Leader only.")
)

func sendHistory(ch chan<- prometheus.Metric, view state.View, h History) {
	historyRetention.send(ch, h.Retention.Seconds())
	historyFailed.send(ch, boolValue(h.Failed))

	// FoldableRuns yields the finished runs that are eligible for deletion, oldest first.
	oldest := 0.0
	for r := range view.FoldableRuns(time.Now()) {
		oldest = unixSeconds(r.Times.Ended)
		break
	}
	historyOldest.send(ch, oldest)
}
