package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"berth/state"
)

// History is the status of the deletion of old runs (docs/operators/history.md).
type History struct {
	Retention time.Duration
	Failed    bool // the last export of ended runs failed, so they stay in the state
}

var (
	historyRetention = gauge("history_retention_seconds", "Time after which ended runs are deleted; sent by the leader.")
	historyOldest    = gauge("history_oldest_run_timestamp_seconds", "End of the run that is deleted next; 0: none; sent by the leader.")
	historyFailed    = gauge("history_failed", "Whether the last export of ended runs failed, which keeps them in the state: 1 or 0; sent by the leader.")
)

func sendHistory(ch chan<- prometheus.Metric, view state.View, h History) {
	historyRetention.send(ch, h.Retention.Seconds())
	historyFailed.send(ch, boolValue(h.Failed))
	oldest := 0.0
	for r := range view.FoldableRuns(time.Now()) { // the ended runs that may be deleted, the oldest first
		oldest = unixSeconds(r.Times.Ended)
		break
	}
	historyOldest.send(ch, oldest)
}
