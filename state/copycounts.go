package state

import "berth/model"

// CountCopy adds a volume to the counts, unless it is a volume that needs no copy, such as that of an ended job.
func (v View) CountCopy(counts *model.CopyCounts, volume *model.Volume) {
	switch last := LastCopy(v, volume.ID); {
	case !volume.OnDisk || volume.Purging || volume.ShowsCopy != "" || volume.Job != "" && copyDueAt(v, volume).IsZero():
	case last == nil:
		counts.Missing++
	case !HasChangedSince(volume, last):
		counts.Current++
	default:
		if counts.Changed++; counts.Changed == 1 || last.CreatedAt.Before(counts.OldestAt) {
			counts.OldestAt = last.CreatedAt
		}
	}
}
