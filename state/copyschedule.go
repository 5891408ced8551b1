package state

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

const (
	copyDelayAfterStop = 5 * time.Minute // a restart needs no copy
	firstCopyAfter     = time.Hour       // of a new volume in use
	// recentCopies is the number of newest copies that all stay. Of the older ones, the last copy of each day stays.
	recentCopies = 12
	// failuresUntilLate is the number of failures in a row after which users are warned.
	failuresUntilLate = 3
)

// DueTransfers returns the commands that the leader has to propose: moves from drained nodes, new copies (one at a time
// from each node), and deletions of expired copies.
func (v View) DueTransfers(now time.Time) (due []Command) {
	for node := range v.Nodes() {
		if node.DrainsVolumes {
			due = append(due, dueMoves(v, node, now)...)
		}
		if next := nextVolumeToCopy(v, node.ID, now); next != nil {
			due = append(due, &CopyVolume{ID: next.ID})
		}
	}
	for c := range v.AllCopies() {
		if isCopyExpired(v, c, now) && !isCopyNeeded(v, c) {
			due = append(due, &RemoveCopy{ID: c.ID})
		}
	}
	return due
}

// nextVolumeToCopy returns the volume of a node whose copy has been due for the longest time; nil: none, or not now.
func nextVolumeToCopy(in memdb.Reader, node string, now time.Time) *model.Volume {
	var due []*model.Volume
	for v := range volumes.Scan(in, "copied", node) {
		switch at := copyDueAt(in, v); {
		case at.IsZero() || now.Before(at) || now.Before(v.CopyFailure.RetryAt()): // so further copies on request delay nobody
		case openCopyOf(in, v.ID) != nil:
			return nil
		default:
			due = append(due, v)
		}
	}
	slices.SortStableFunc(due, func(a, b *model.Volume) int { return copyDueAt(in, a).Compare(copyDueAt(in, b)) })
	for _, v := range due {
		if _, why := planCopy(in, v); why == "" {
			return v
		}
	}
	return nil
}

func getsCopies(v *model.Volume) bool {
	return v.OnDisk && !v.Purging && v.ShowsCopy == "" && v.Array == "" && (v.Job == "" || v.IdleMiB == 0)
}

// copyDueAt returns when a volume needs its next copy; zero: never. The volume of a job is copied only while the job runs.
func copyDueAt(in memdb.Reader, v *model.Volume) time.Time {
	interval := copySettings(in).Interval()
	if interval == 0 || !getsCopies(v) || v.Job != "" && runUsingVolume(in, v) == nil {
		return time.Time{}
	}
	switch last := newestCopy(in, v.ID, isComplete); {
	case last != nil && (!last.IsUsable() || !isStoreSafe(in, last.Keeper, v.Node)):
		return v.UpdatedAt
	case last != nil && !HasChangedSince(v, last):
		if isStoreReachable(in, last.Keeper) {
			return time.Time{}
		}
		return nodes.Get(in, "id", last.Keeper).Since.Add(interval)
	case v.IdleMiB != 0:
		return cmp.Or(v.IdleSince, v.CreatedAt).Add(copyDelayAfterStop)
	case last == nil:
		return v.CreatedAt.Add(min(firstCopyAfter, interval))
	default:
		return last.CreatedAt.Add(interval)
	}
}

// HasChangedSince reports whether a volume may have files that one of its copies lacks.
func HasChangedSince(v *model.Volume, c *model.Copy) bool {
	return v.IdleMiB == 0 || v.IdleSince.After(c.CreatedAt)
}

// CanStoreCopies reports whether the cluster has a bucket or a second node.
func (v View) CanStoreCopies() bool { return copySettings(v).Bucket != nil || countRows(v.Nodes()) > 1 }

// WhyCopyIsLate says why a volume lacks a copy that has been due for a whole interval, or has failed repeatedly; empty: no
// copy is late.
func (v View) WhyCopyIsLate(volume *model.Volume, now time.Time) string {
	due, failure := copyDueAt(v, volume), volume.CopyFailure
	switch {
	case due.IsZero():
		return whyResultsAreLate(v, volume, now)
	case failure != nil && failure.Count >= failuresUntilLate:
		return failure.Message
	case now.Before(due.Add(copySettings(v).Interval())) || openCopyOf(v, volume.ID) != nil && failure == nil:
		return ""
	case failure != nil:
		return failure.Message
	}
	_, why := planCopy(v, volume)
	return why
}

// isCopyExpired reports whether the cluster deletes a copy by itself. While a volume is out of reach, all its copies stay.
func isCopyExpired(in memdb.Reader, c *model.Copy, now time.Time) bool {
	v := volumes.Get(in, "id", c.Volume)
	switch {
	case v == nil || v.Purging:
		return c.Phase != model.CopyDeleting
	case !isComplete(c) || isOutOfReach(in, v):
		return false
	case c.IsWithdrawn:
		return newestCopy(in, v.ID, isComplete) != c
	case c.Problem != "" && CopyRoom(in, c.Keeper) < c.DataMiB: // its replacement needs the room
		return true
	}
	newer := slices.Collect(memdb.Filter(copies.Scan(in, "volume", v.ID), func(x *model.Copy) bool {
		return x.Number > c.Number && x.IsUsable() && (x.Keeper == c.Keeper || isStoreSafe(in, x.Keeper, v.Node) && isStoreReachable(in, x.Keeper))
	}))
	if len(newer) == 0 {
		return false
	}
	const day = 24 * time.Hour
	isLastOfDay := !newer[0].CreatedAt.Truncate(day).Equal(c.CreatedAt.Truncate(day))
	isOldest := newestCopy(in, v.ID, func(x *model.Copy) bool { return x.Keeper == c.Keeper && x.Number < c.Number }) == nil
	// The time counts from the next copy: the state before a mistake stays for a week, also after a long holiday.
	return now.Sub(newer[0].CreatedAt) >= model.CopyRetention || len(newer) >= recentCopies && !isLastOfDay || isOldest && crowdsOutOthers(in, c)
}

// isOutOfReach reports whether a volume is lost, or on an unreachable node.
func isOutOfReach(in memdb.Reader, v *model.Volume) bool {
	node := nodes.Get(in, "id", v.Node)
	return node == nil || !node.Reachable || v.IsLost()
}
