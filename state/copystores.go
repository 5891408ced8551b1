package state

import (
	"cmp"
	"math"
	"slices"
	"time"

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

// CopyRoom returns how many MiB of further copies a Keeper may store. A bucket has no limit.
func CopyRoom(in memdb.Reader, keeper string) int64 {
	node := nodes.Get(in, "id", keeper)
	if node == nil {
		return math.MaxInt32
	}
	return max(0, min(node.Facts.StorageMiB*keeperPercent/100-StorageOn(in, keeper).CopiesMiB, freeStorage(in, node)))
}

// keepersByRoom returns the values of Keeper for new copies, the one with the most room first.
func keepersByRoom(in memdb.Reader) (keepers []string) {
	if copySettings(in).Bucket != nil {
		return []string{""}
	}
	room := map[string]int64{}
	for node := range nodes.Scan(in, "id") {
		if fit.NodeStatus(node)&^fit.NodeWithoutRuns == 0 {
			keepers, room[node.ID] = append(keepers, node.ID), CopyRoom(in, node.ID)
		}
	}
	slices.SortStableFunc(keepers, func(a, b string) int { return cmp.Compare(room[b], room[a]) })
	return keepers
}

// keeperAfterFailures returns the first keeper, and the next one after every two failures. failure may be nil.
func keeperAfterFailures(keepers []string, failure *model.TransferFailure) string {
	return keepers[cmp.Or(failure, &model.TransferFailure{}).Count/2%len(keepers)]
}

// chooseKeeper returns the Keeper for the next copy of a volume, or why there is none. The first choice is the keeper of
// the last copy, which needs only the changes.
func chooseKeeper(in memdb.Reader, v *model.Volume) (keeper, why string) {
	keepers := slices.DeleteFunc(keepersByRoom(in), func(keeper string) bool { return keeper == v.Node || CopyRoom(in, keeper) == 0 })
	if len(keepers) == 0 {
		return "", "no other node has room for copies, and the cluster has no bucket (berth admin cluster set --bucket URL)"
	}
	if last := newestCopy(in, v.ID, isComplete); last != nil {
		if i := slices.Index(keepers, last.Keeper); i > 0 {
			keepers = slices.Concat(keepers[i:i+1], keepers[:i], keepers[i+1:])
		}
	}
	return keeperAfterFailures(keepers, v.CopyFailure), ""
}

// crowdsOutOthers reports whether the keeper of a copy has used nine tenths of its room, and no volume takes more than that of the copy.
func crowdsOutOthers(in memdb.Reader, c *model.Copy) bool {
	node := nodes.Get(in, "id", c.Keeper)
	if node == nil || StorageOn(in, c.Keeper).CopiesMiB < node.Facts.StorageMiB*keeperPercent/100*9/10 {
		return false
	}
	most, byVolume := int64(0), map[string]int64{}
	for x := range copies.Scan(in, "keeper", c.Keeper) {
		if x.Phase == model.CopyDeleting { // its space may be enough
			return false
		}
		byVolume[x.Volume] += x.StoredMiB
		most = max(most, byVolume[x.Volume])
	}
	return byVolume[c.Volume] == most
}

func isStoreReachable(in memdb.Reader, keeper string) bool {
	node := nodes.Get(in, "id", keeper)
	return node == nil || node.Reachable
}

// isStoreSafe reports whether a copy with this Keeper would survive the loss of the original's node, and is in a store that stays.
func isStoreSafe(in memdb.Reader, keeper, nodeOfOriginal string) bool {
	node := nodes.Get(in, "id", keeper)
	return node == nil || copySettings(in).Bucket == nil && keeper != nodeOfOriginal && !node.DrainsVolumes && node.FencedAt.IsZero()
}

// forgetStore deletes the rows of all copies with a Keeper, and none of their data.
func (t *entryTx) forgetStore(keeper string) {
	copies.DeleteAll(t, "keeper", keeper)
	for c := range outputCopiesAt(t, keeper) {
		outputCopies.Delete(t, c)
	}
}

// describeOnlyCopies returns the names of the instances whose files are only in a copy with this Keeper.
func describeOnlyCopies(in memdb.Reader, keeper string) (names []string) {
	isAvailable := func(c *model.Copy) bool {
		return isComplete(c) && c.Problem == "" && (c.Keeper == keeper || isStoreReachable(in, c.Keeper))
	}
	for c := range copies.Scan(in, "keeper", keeper) {
		v, inst := volumes.Get(in, "id", c.Volume), memdb.First(instances.Scan(in, "copy", c.ID))
		switch {
		case inst != nil:
			names = append(names, inst.Name+" (the copy that it starts from)")
		case v != nil && isOutOfReach(in, v) && newestCopy(in, v.ID, isAvailable) == c:
			names = append(names, v.Name+" (its last copy)")
		}
	}
	for c := range outputCopiesAt(in, keeper) {
		if s := FindOutputSource(in, c.Output, time.Time{}); s != nil && s.isAway && c.HasData() {
			names = append(names, s.Job+" (the last copy of its "+string(c.Output.Kind)+")")
		}
	}
	return names
}

// changeCopySettings applies the fields of the command that are about copies.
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
	if s.Bucket != nil && s.Bucket.URL != c.Bucket.URL {
		if err := t.volumes.leaveBucket(s.Bucket.URL, c.Bucket.URL); err != nil {
			return err
		}
	}
	if s.Bucket = nil; c.Bucket.URL == "" {
		return nil
	}
	s.Bucket = c.Bucket
	_, _, _, err := model.ParseBucketURL(c.Bucket.URL)
	return err
}

// leaveBucket forgets the copies in a bucket, and leaves their data there. If they are the only files of a volume, only the
// server of the bucket may change, and the copies are expected there.
func (t volumeRules) leaveBucket(oldURL, newURL string) error {
	_, oldName, oldPrefix, _ := model.ParseBucketURL(oldURL)
	_, newName, newPrefix, _ := model.ParseBucketURL(newURL)
	switch names := describeOnlyCopies(t, ""); {
	case len(names) == 0:
		t.forgetStore("")
		t.result.Notice = "the cluster neither uses nor deletes the copies in " + oldURL + " any more"
	case oldName == newName && oldPrefix == newPrefix:
		t.result.Notice = "the copies of " + oldURL + " must be at the new address too, because they have the only files of " + shortList(names)
	default:
		return model.Errorf(model.CodeConflict, "the present bucket has the only files of %s: fetch the files, and remove these volumes and jobs first", shortList(names))
	}
	return nil
}
