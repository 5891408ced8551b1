package volume

import "context"

// A backup of a mounted volume "stages" data: it keeps a temporary copy on the host's disk until the data has been sent
// (see live/DESIGN.md). Like an unused cache, staged data takes only spare space, doesn't reduce the storage that the
// node offers to workloads, and is deleted when a volume needs the space.

// StagedMiB returns the disk space that backups in progress are using for staged data.
func (v *Volumes) StagedMiB() int64 { return v.live.StagedMiB() }

// spareMiB returns the disk's free space, minus the space that must stay free and the space that mounted volumes may
// still fill. The result is negative if the disk is short of space, and 0 if it can't be measured.
func (v *Volumes) spareMiB() int64 {
	free, total, err := diskSpace(v.dir)
	if err != nil {
		return 0
	}

	reserveMiB := max(v.hostReserveMiB, v.fillReserve(total)/mebibyte)
	spare := free/mebibyte - reserveMiB
	if v.thin { // thin volumes aren't promised any space
		return spare
	}

	// Some host filesystems can't preallocate, so a mounted volume may not occupy its full size yet. Subtract the rest.
	mounted, err := v.ListMounted(context.Background())
	if err != nil {
		return 0
	}
	for _, volume := range mounted {
		spare -= max(0, volume.SizeMiB-volume.DiskMiB)
	}
	return spare
}

// evictStagedFor deletes all staged data, unless the disk already has neededMiB to spare. Staged data is only a
// temporary copy, and the interrupted backups are retried.
func (v *Volumes) evictStagedFor(neededMiB int64) {
	if v.StagedMiB() > 0 && v.spareMiB() < neededMiB {
		v.log.Info("interrupting backups to free the disk space of their temporary copies", "staged_mib", v.StagedMiB())
		v.live.EvictStaged()
	}
}
