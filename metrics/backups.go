package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"berth/model"
	"berth/state"
)

var (
	volumesByBackup = gauge("volumes_by_backup",
		"Volumes by their last backup: current (has all files), changed (used since), or missing; sent by the leader.", "backup")
	backupsLate = gauge("backups_late",
		"Volumes, logs, results, uploads and image blobs whose backup is a whole interval late or has failed three times, up to 1000; 0 on a single node without a bucket; sent by the leader.")
	volumesOldestBackup = gauge("volumes_oldest_backup_timestamp_seconds", "Time of the oldest last backup of a changed volume; 0: no such backup; sent by the leader.")
)

func sendBackups(ch chan<- prometheus.Metric, view state.View, now time.Time) {
	var counts model.BackupCounts
	for v := range view.BackedUpVolumes() {
		view.CountBackup(&counts, v)
	}
	late := len(view.LateBackups(now))
	volumesByBackup.send(ch, float64(counts.Current), "current")
	volumesByBackup.send(ch, float64(counts.Changed), "changed")
	volumesByBackup.send(ch, float64(counts.Missing), "missing")
	backupsLate.send(ch, float64(late))
	volumesOldestBackup.send(ch, unixSeconds(counts.OldestAt))
}
