package state

import (
	"cmp"
	"math"

	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// Copies are stored in the bucket of the cluster. Without a bucket, another node stores them: their "keeper".

// keeperPercent is the largest part of a node's storage that copies may use.
const keeperPercent = 20

func copySettings(in memdb.Reader) *model.CopySettings {
	return &cmp.Or(clusters.Get(in, "id", "cluster"), &model.Cluster{}).CopySettings
}

// keptMiB returns the storage that copies use on a node.
func keptMiB(in memdb.Reader, node string) (mib int64) {
	for c := range copies.Scan(in, "keeper", node) {
		mib += c.StoredMiB
	}
	return mib
}

// CopyRoom returns how many MiB of further copies a Keeper may store. A bucket has no limit.
func CopyRoom(in memdb.Reader, keeper string) int64 {
	node := nodes.Get(in, "id", keeper)
	if node == nil {
		return math.MaxInt32
	}
	return max(0, min(node.Facts.StorageMiB*keeperPercent/100-keptMiB(in, keeper), freeStorage(in, node)))
}

// chooseKeeper returns the Keeper for the next copy of a volume, or why there is none. The keeper of the last copy needs
// only the changes, so it stays unless it is short of room and another node could take everything.
func chooseKeeper(in memdb.Reader, v *model.Volume) (keeper, why string) {
	if copySettings(in).Bucket != nil {
		return "", ""
	}
	last := cmp.Or(LastCopy(in, v.ID), &model.Copy{})
	var most, roomOfLast int64
	for node := range nodes.Scan(in, "id") {
		if node.ID == v.Node || fit.NodeStatus(node) != 0 {
			continue
		}
		room := CopyRoom(in, node.ID)
		if node.ID == last.Keeper {
			roomOfLast = room
		}
		if room > most {
			keeper, most = node.ID, room
		}
	}
	switch {
	case roomOfLast > 0 && (v.CopyFailure == nil || roomOfLast >= last.DataMiB || most < last.DataMiB):
		return last.Keeper, ""
	case keeper == "":
		return "", "no other node has room for copies, and the cluster has no bucket (berth cluster set --bucket URL)"
	}
	return keeper, ""
}

// isStoreSafe reports whether a copy would survive the loss of its volume's node, and is in a store that stays.
func isStoreSafe(in memdb.Reader, c *model.Copy, v *model.Volume) bool {
	keeper := nodes.Get(in, "id", c.Keeper)
	return keeper == nil || copySettings(in).Bucket == nil && keeper.ID != v.Node && !keeper.DrainsVolumes && keeper.FencedAt.IsZero()
}

// describeOnlyCopies returns the names of the instances whose files are only in a copy with this Keeper.
func describeOnlyCopies(in memdb.Reader, keeper string) (names []string) {
	for c := range copies.Scan(in, "keeper", keeper) {
		if v := volumes.Get(in, "id", c.Volume); v != nil && isOutOfReach(in, v) && v.Node != keeper && LastCopy(in, v.ID) == c {
			names = append(names, v.Name+" (its last copy)")
		}
	}
	return names
}

// changeCopySettings applies the fields of the command that are about copies. Copies in a bucket that is given up stay
// there, but the cluster forgets them.
func (c *UpdateCluster) changeCopySettings(t *entryTx, s *model.CopySettings) error {
	s.TrustsWorkerDisks = *cmp.Or(c.TrustsWorkerDisks, &s.TrustsWorkerDisks)
	if seconds := c.CopyIntervalSeconds; seconds != nil {
		err := model.ValidateRange("copy_interval_seconds", *seconds, int64(model.MinCopyInterval.Seconds()), int64(model.CopyRetention.Seconds()))
		if *seconds != 0 && err != nil {
			return err
		}
		s.IntervalSeconds = seconds
	}
	if c.Bucket == nil {
		return nil
	}
	if count := memdb.Count(copies.Scan(t, "keeper", ""), isComplete); s.Bucket != nil && s.Bucket.URL != c.Bucket.URL {
		if names := describeOnlyCopies(t, ""); len(names) > 0 {
			return model.Errorf(model.CodeConflict, "the present bucket has the only files of %s: restore and remove these volumes first", shortList(names))
		}
		copies.DeleteAll(t, "keeper", "")
		if count > 0 {
			t.result.Notice = "the cluster neither uses nor deletes the copies in " + s.Bucket.URL + " any more (" + words.Count(count, "version") + " of volumes)"
		}
	}
	if s.Bucket = nil; c.Bucket.URL == "" {
		return nil
	}
	s.Bucket = c.Bucket
	_, _, _, err := model.ParseBucketURL(c.Bucket.URL)
	return err
}
