package metrics

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"berth/model"
	"berth/state"
)

var (
	volumesByCopy = gauge("volumes_by_copy",
		"Volumes by their last copy: current (has all files), changed (used since), or missing; sent by the leader.", "copy")
	copiesLate = gauge("copies_late",
		"Volumes, logs and results whose copy is a whole interval late or has failed three times; results count up to 1000; 0 on a single node without a bucket; sent by the leader.")
	volumesOldestCopy = gauge("volumes_oldest_copy_timestamp_seconds", "Time of the oldest last copy of a changed volume; 0: no such copy; sent by the leader.")
)

func sendCopies(ch chan<- prometheus.Metric, view state.View, now time.Time) {
	var counts model.CopyCounts
	for v := range view.CopiedVolumes() {
		view.CountCopy(&counts, v)
	}
	late := len(slices.Collect(view.LateOutputCopies())) + len(view.LateVolumes(now))
	volumesByCopy.send(ch, float64(counts.Current), "current")
	volumesByCopy.send(ch, float64(counts.Changed), "changed")
	volumesByCopy.send(ch, float64(counts.Missing), "missing")
	copiesLate.send(ch, float64(late))
	volumesOldestCopy.send(ch, unixSeconds(counts.OldestAt))
}
