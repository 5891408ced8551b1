package volume

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"berth/internal/words"
	"berth/runtime"
)

// copyOnWriteTypes are the filesystems that need new space to overwrite a file, even if the file was
// preallocated.
var copyOnWriteTypes = []int64{
	unix.BTRFS_SUPER_MAGIC,
	0x2fc12fc1, // ZFS
	0xca451a4e, // bcachefs
}

// ReservesSpace reports whether writes to mounted volumes succeed even if other files fill the host's
// disk.
func (v *Volumes) ReservesSpace() (bool, error) {
	var disk unix.Statfs_t
	if err := unix.Statfs(v.dir, &disk); err != nil {
		return false, fmt.Errorf("statfs %s: %w", v.dir, err)
	}

	// Thin volumes are sparse files, for which no space is reserved.
	fsType := int64(disk.Type) //nolint:unconvert // the type depends on the architecture
	if v.thin || slices.Contains(copyOnWriteTypes, fsType) {
		return false, nil
	}

	// Try preallocating a scratch file. All that matters is whether the filesystem supports it.
	const name = unfinishedPrefix + "space" // removeLeftovers deletes the file after a crash
	file, err := v.images.Create(name)
	if err != nil {
		return false, err
	}

	err = unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, 1)
	supported := !errors.Is(err, unix.EOPNOTSUPP)

	if err := errors.Join(file.Close(), v.images.Remove(name)); err != nil {
		return false, err
	}
	return supported, nil
}

// FreeSpace returns the free space and the size of the host's disk in bytes.
func (v *Volumes) FreeSpace() (free, total int64, err error) { return diskSpace(v.dir) }

// diskSpace returns the free space and the size, in bytes, of the disk that holds dir.
func diskSpace(dir string) (free, total int64, err error) {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return 0, 0, fmt.Errorf("check free space on %s: %w", dir, err)
	}
	return int64(disk.Bavail) * disk.Bsize, int64(disk.Blocks) * disk.Bsize, nil
}

// checkFreeSpace returns ErrNoSpace if a volume is larger than the host's disk, or if the disk is nearly full. It
// doesn't compare the volume's size with the free space. reserveSpace does that later.
func (v *Volumes) checkFreeSpace(sizeMiB int64) error {
	// If the disk is already short of space, first delete the temporary copies of backups in progress.
	v.evictStagedFor(0)
	free, total, err := diskSpace(v.dir)
	if err != nil {
		return err
	}

	if sizeMiB > total/mebibyte {
		return fmt.Errorf("volume needs %s, but the disk at %s is only %s: %w",
			words.Size(sizeMiB), v.dir, words.Bytes(total), runtime.ErrTooLarge)
	}
	if free/mebibyte < v.reserveMiB {
		return fmt.Errorf("%s has only %s free (minimum %s): %w",
			v.dir, words.Bytes(free), words.Size(v.reserveMiB), runtime.ErrNoSpace)
	}
	return nil
}

// markNoSpace adds runtime.ErrNoSpace to an error from the kernel or e2fsprogs if it means that the disk is too small.
func markNoSpace(err error) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EFBIG) || toolFailedWith(err, "No space left on device") {
		return fmt.Errorf("%w: %w", err, runtime.ErrNoSpace)
	}
	return err
}

// AvailableMiB returns the total space for the volumes in dir: the disk's free space plus what the existing volumes
// occupy. It can be called before New.
func AvailableMiB(dir string) (int64, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return 0, err
	}

	free, _, err := diskSpace(dir)
	if err != nil {
		return 0, err
	}
	return free/mebibyte + OccupiedMiB(dir), nil
}

// OccupiedMiB returns the disk space that the volumes use, including incomplete volumes and the temporary copies of
// backups. It only remeasures the volumes that are mounted or have been used since the last call. If it can't list the
// mounted ones, it uses their last known sizes, and returns the total along with the error.
func (v *Volumes) OccupiedMiB() (int64, error) {
	mounted, err := v.mountedIDs()
	for _, id := range mounted {
		v.occupied.Changed(v.imagePath(id + imageSuffix)) // makes Bytes measure the image again
	}
	return v.occupied.Bytes()/mebibyte + v.StagedMiB(), err
}

// imagesIn returns the paths of the complete and incomplete images in a volumes directory.
func imagesIn(dir string) []string {
	images, _ := filepath.Glob(filepath.Join(dir, imagesDir, "*.*")) // fails only for a malformed pattern
	return images
}

// OccupiedMiB is like Volumes.OccupiedMiB, but can be called before New. It measures every image in dir.
func OccupiedMiB(dir string) int64 {
	var occupied int64
	for _, image := range imagesIn(dir) {
		var stat unix.Stat_t
		if err := unix.Stat(image, &stat); err == nil { // the volume may have been removed in the meantime
			occupied += stat.Blocks * sectorSize
		}
	}
	return occupied / mebibyte
}
