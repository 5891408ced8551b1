package volume

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

// berthd, containerd and runc use the entries of two directories of a disk by path, as root: of the top directory, and of
// runtime.DiskRoot. No container reaches these directories, but another host can. All deeper files belong to the tenant
// (package tenantfiles).

const (
	maxLayoutEntries   = 1000
	maxLayoutFileBytes = 4096
)

var (
	layoutDirs = []string{runtime.DiskData, runtime.DiskDataWork, runtime.DiskResults, runtime.DiskInputs, runtime.DiskPrevious, runtime.DiskRoot,
		path.Join(runtime.DiskRoot, runtime.LayerUpper), path.Join(runtime.DiskRoot, runtime.LayerWork),
		runtime.DiskOldRoot, path.Join(runtime.DiskOldRoot, runtime.LayerUpper)}
	layoutFiles = []string{markerName, runtime.DiskUploadMark, path.Join(runtime.DiskRoot, runtime.LayerImage)}
)

// checkContent returns ErrCorrupt unless the file system that is mounted at top may be used as the volume with this id.
func checkContent(top, id string) error {
	if err := checkLayout(top); err != nil {
		return err
	}
	return checkMarker(top, id)
}

// checkLayout returns ErrCorrupt if an entry could lead root out of the disk, block it, or be changed by a container. Entries
// with unknown names are checked too, so that a new use of the disk is safe without a change here.
func checkLayout(top string) error {
	err := checkEntries(top, slices.Concat([]string{"."}, layoutDirs, layoutFiles, []string{runtime.DiskUpload}))
	for _, dir := range []string{".", runtime.DiskRoot} {
		if err == nil {
			err = checkDir(top, dir)
		}
	}
	if err != nil {
		return fmt.Errorf("unexpected files in volume: %w: %w", err, runtime.ErrCorrupt)
	}
	return nil
}

func checkDir(top, name string) error {
	dir, err := os.Open(path.Join(top, name))
	if err != nil {
		return ignoreMissing(err)
	}
	defer dir.Close()

	names, err := dir.Readdirnames(maxLayoutEntries + 1)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if len(names) > maxLayoutEntries {
		return fmt.Errorf("%q has more than %d entries", name, maxLayoutEntries)
	}

	// The kernel could find one entry now and the other one later.
	if len(slices.Compact(slices.Sorted(slices.Values(names)))) < len(names) {
		return fmt.Errorf("%q has duplicate entries", name)
	}

	for i := range names {
		names[i] = path.Join(name, names[i])
	}
	return checkEntries(top, names)
}

// checkEntries needs each directory in names before the entries of that directory.
func checkEntries(top string, names []string) error {
	for _, name := range names {
		var stat unix.Statx_t
		err := unix.Statx(unix.AT_FDCWD, top+"/"+name, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BASIC_STATS, &stat)
		switch isDir := stat.Mode&unix.S_IFMT == unix.S_IFDIR; {
		case errors.Is(err, unix.ENOENT):
		case err != nil:
			return fmt.Errorf("%q: %w", name, err)
		case !isDir && slices.Contains(layoutDirs, name):
			return fmt.Errorf("%q isn't a directory", name)
		case !isDir && (stat.Mode&unix.S_IFMT != unix.S_IFREG || stat.Nlink != 1):
			return fmt.Errorf("%q is a link, pipe or device", name)
		case slices.Contains(layoutFiles, name) && (isDir || stat.Size > maxLayoutFileBytes):
			return fmt.Errorf("%q is too large or isn't a file", name)
		case stat.Attributes&(unix.STATX_ATTR_IMMUTABLE|unix.STATX_ATTR_APPEND|unix.STATX_ATTR_ENCRYPTED|unix.STATX_ATTR_VERITY) != 0:
			return fmt.Errorf("%q is immutable or otherwise write-protected", name)
		}
	}
	return nil
}
