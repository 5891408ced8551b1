package volume

import "context"

// Backing up a mounted volume stages its data on the host's disk (see live/DESIGN.md). Like an unused cache, staged
// data takes only spare space, counts as available to runs, and is deleted when a volume needs the space.

// StagedMiB returns the disk space used by backups in progress. They give it up when a volume needs it.
func (v *Volumes) StagedMiB() int64 { return v.live.StagedMiB() }

// spareMiB returns the free space that's left after subtracting the reserves and what mounted volumes may still write.
// It's negative if the disk can't cover those, and 0 if it can't be measured.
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

	// Not every filesystem can reserve the space of a mounted volume.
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
