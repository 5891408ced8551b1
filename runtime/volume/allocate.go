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

// reserveSpace reserves space on the host's disk for the whole image file of a volume, so that writes to a mounted
// volume don't fail when other files fill the disk. Unmount returns the unused space. If size (in bytes) is larger than
// the image, reserveSpace reserves size bytes, so that the image can grow. If the host's file system can't reserve
// space, the image stays sparse and reserveSpace logs a warning.
func (v *Volumes) reserveSpace(id string, image *os.File, size int64) error {
	// With thin provisioning, the node offers more storage than it has, so nothing is reserved.
	if v.thin {
		return nil
	}

	var stat unix.Stat_t
	if err := unix.Fstat(int(image.Fd()), &stat); err != nil {
		return err
	}

	size = max(size, stat.Size)
	missing := (size - stat.Blocks*sectorSize) / mebibyte
	if missing <= 0 {
		return nil
	}

	v.evictStagedFor(missing)
	free, _, err := diskSpace(v.dir)
	if err != nil {
		return err
	}
	if free/mebibyte-missing < v.reserveMiB {
		return fmt.Errorf("volume needs %s more, but %s has only %s free (%s reserved): %w",
			words.Size(missing), v.dir, words.Bytes(free), words.Size(v.reserveMiB), runtime.ErrNoSpace)
	}

	err = unix.Fallocate(int(image.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size)
	switch {
	case errors.Is(err, unix.EOPNOTSUPP):
		v.log.Warn("filesystem can't preallocate volume space; containers will be frozen if the disk fills up", "volume", id)
	case errors.Is(err, unix.ENOSPC):
		err = fmt.Errorf("reserve %s: %w: %w", words.Size(missing), err, runtime.ErrNoSpace)
		return errors.Join(err, image.Truncate(stat.Size)) // frees the space after the end of the image
	case err != nil:
		return fmt.Errorf("reserve space for %s: %w", image.Name(), err)
	}
	return nil
}

// reserveAgain takes back the space that trimming a mounted volume released. Unlike reserveSpace, it doesn't care how
// little free space that leaves on the host.
func (v *Volumes) reserveAgain(image *os.File) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(image.Fd()), &stat); err != nil || v.thin || stat.Blocks*sectorSize >= stat.Size {
		return err
	}
	return ignoreHoleErrors(unix.Fallocate(int(image.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, stat.Size))
}

// deallocateUnwritten frees the blocks of an image file that are reserved but hold no data. The filesystem in the
// image must not be active, because a concurrent write could be lost.
func deallocateUnwritten(image *os.File) error {
	for fd, end := int(image.Fd()), int64(0); ; {
		start, err := unix.Seek(fd, end, unix.SEEK_HOLE) // also finds reserved space without data
		if err != nil {
			return ignoreHoleErrors(err)
		}

		end, err = unix.Seek(fd, start, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // no data until the end of the file
			end, err = unix.Seek(fd, 0, io.SeekEnd)
		}
		if err != nil || end == start {
			return err
		}
		if err := unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, start, end-start); err != nil {
			return ignoreHoleErrors(err)
		}
	}
}

// ignoreHoleErrors returns nil for two expected errors: ENXIO, which means that the offset is at the
// end of the file, and EOPNOTSUPP, which means that the host's filesystem can't punch holes.
func ignoreHoleErrors(err error) error {
	if errors.Is(err, unix.ENXIO) || errors.Is(err, unix.EOPNOTSUPP) {
		return nil
	}
	return err
}
