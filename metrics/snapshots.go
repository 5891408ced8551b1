package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Snapshots is the status of this server's scheduled snapshots. See docs/operators/backup.md.
type Snapshots struct {
	Latest time.Time // when the last snapshot was taken, or zero if there is none
	Failed bool      // the last attempt failed
}

var (
	savedSnapshotTime = gauge("saved_snapshot_timestamp_seconds",
		"Unix time of this server's last scheduled snapshot of the cluster state, or 0 if none.")
	savedSnapshotFailed = gauge("saved_snapshot_failed",
		"Whether the last scheduled snapshot of the cluster state failed.")
)

func (m *Metrics) collectSnapshots(ch chan<- prometheus.Metric) {
	if m.Raft().IsWorker {
		return
	}

	s := m.Snapshots()
	latest := s.Latest.Truncate(time.Second)
	savedSnapshotTime.send(ch, unixSeconds(latest))
	savedSnapshotFailed.send(ch, boolValue(s.Failed))
}
