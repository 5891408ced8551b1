package volume

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"berth/internal/words"
	"berth/runtime"
)

// punchHole is the fallocate mode that frees a range of a file without changing the file's size.
const punchHole = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE

// reserveSpace preallocates a volume's entire image file, so that writes to the mounted volume don't fail when other
// files fill the host's disk. Unmount gives the unused space back. If the host's filesystem can't preallocate,
// reserveSpace logs a warning and leaves the image sparse.
//
// minSize is the size in bytes that the image is about to grow to, or 0 to reserve only its current size.
func (v *Volumes) reserveSpace(id string, image *os.File, minSize int64) error {
	// With thin provisioning, the node offers more storage than it has, so nothing is reserved.
	if v.thin {
		return nil
	}

	var stat unix.Stat_t
	if err := unix.Fstat(int(image.Fd()), &stat); err != nil {
		return err
	}

	size := max(minSize, stat.Size)
	missingMiB := (size - stat.Blocks*sectorSize) / mebibyte
	if missingMiB <= 0 {
		return nil
	}

	// Backups in progress give up their temporary copies if the volume needs the space.
	v.evictStagedFor(missingMiB)
	free, _, err := diskSpace(v.dir)
	if err != nil {
		return err
	}
	if free/mebibyte-missingMiB < v.reserveMiB {
		return fmt.Errorf("volume needs %s more, but %s has only %s free (%s reserved): %w",
			words.Size(missingMiB), v.dir, words.Bytes(free), words.Size(v.reserveMiB), runtime.ErrNoSpace)
	}

	err = unix.Fallocate(int(image.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size)
	switch {
	case errors.Is(err, unix.EOPNOTSUPP):
		v.log.Warn("filesystem can't preallocate volume space; containers will be frozen if the disk fills up",
			"volume", id)
	case errors.Is(err, unix.ENOSPC):
		err = fmt.Errorf("reserve %s: %w: %w", words.Size(missingMiB), err, runtime.ErrNoSpace)
		// Truncating to the current size loses no data, and frees whatever was allocated past the end.
		return errors.Join(err, image.Truncate(stat.Size))
	case err != nil:
		return fmt.Errorf("reserve space for %s: %w", image.Name(), err)
	}
	return nil
}

// reserveAgain preallocates the space that was released by trimming a mounted volume, as fstrim does. Unlike
// reserveSpace, it doesn't check how much free space the host will have left.
func (v *Volumes) reserveAgain(image *os.File) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(image.Fd()), &stat); err != nil {
		return err
	}

	fullyAllocated := stat.Blocks*sectorSize >= stat.Size
	if v.thin || fullyAllocated {
		return nil
	}

	err := unix.Fallocate(int(image.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, stat.Size)
	return ignoreHoleErrors(err)
}

// deallocateUnwritten frees the blocks of an image file that are reserved but hold no data. The filesystem in the
// image must be read-only or not mounted anywhere, because a concurrent write could be lost.
func deallocateUnwritten(image *os.File) error {
	fd := int(image.Fd())
	var offset int64
	for {
		// SEEK_HOLE also finds space that's reserved but was never written.
		start, err := unix.Seek(fd, offset, unix.SEEK_HOLE)
		if err != nil {
			return ignoreHoleErrors(err)
		}

		end, err := unix.Seek(fd, start, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // the hole extends to the end of the file
			end, err = unix.Seek(fd, 0, io.SeekEnd)
		}
		if err != nil {
			return err
		}
		if end == start { // no holes are left
			return nil
		}

		if err := unix.Fallocate(fd, punchHole, start, end-start); err != nil {
			return ignoreHoleErrors(err)
		}
		offset = end
	}
}

// ignoreHoleErrors returns nil for two expected errors: ENXIO, which means that the offset is at the end of the file,
// and EOPNOTSUPP, which means that the host's filesystem can't punch holes or preallocate.
func ignoreHoleErrors(err error) error {
	if errors.Is(err, unix.ENXIO) || errors.Is(err, unix.EOPNOTSUPP) {
		return nil
	}
	return err
}
