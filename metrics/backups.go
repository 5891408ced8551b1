package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"berth/model"
	"berth/state"
)

var (
	volumesByBackup = gauge("volumes_by_backup",
		"Number of volumes by backup status: current, changed (used since the last backup) or missing. Leader only.",
		"backup")
	backupsLate = gauge("backups_late",
		"Number of backups that have failed, have no space, or are late by at least a day (max 1000). Always "+
			"0 in a single-node cluster with no S3 bucket. Leader only.")
	volumesOldestBackup = gauge("volumes_oldest_backup_timestamp_seconds",
		"Unix time of the last backup of the volume that's furthest behind. 0 if no volume has changed since its last "+
			"backup. Leader only.")
	backupsEnabled = gauge("backups_enabled",
		"Whether automatic backups are on and have somewhere to go: a second node, a directory or a writable bucket. Leader only.")
	clusterKeySaved = gauge("cluster_key_saved",
		"Whether an admin has saved the cluster key, which is needed to restore backups. Leader only.")
)

func sendBackups(ch chan<- prometheus.Metric, view state.View, now time.Time) {
	var counts model.BackupCounts
	for volume := range view.BackedUpVolumes() {
		view.CountBackup(&counts, volume)
	}
	late := len(view.LateBackups(now))

	volumesByBackup.send(ch, float64(counts.Current), "current")
	volumesByBackup.send(ch, float64(counts.Changed), "changed")
	volumesByBackup.send(ch, float64(counts.Missing), "missing")
	backupsLate.send(ch, float64(late))
	volumesOldestBackup.send(ch, unixSeconds(counts.OldestAt))

	if cluster := view.Cluster(); cluster != nil {
		enabled := cluster.Interval() > 0 && view.CanStoreBackups() && !view.IsBucketReadOnly()
		backupsEnabled.send(ch, boolValue(enabled))
		clusterKeySaved.send(ch, boolValue(cluster.IsKeySaved))
	}
}
