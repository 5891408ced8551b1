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

// berthd, containerd and runc run as root, and access the entries of two directories in a volume by path: the top
// directory and runtime.DiskRoot. Containers can't reach those directories, but a volume that came from another node
// could have anything in them, so this file checks them. Everything deeper belongs to the tenant, and is accessed
// through package tenantfiles.

const (
	maxLayoutEntries   = 1000 // per checked directory
	maxLayoutFileBytes = 4096 // for each of layoutFiles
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

// checkLayout returns ErrCorrupt if an entry could lead root outside the volume or make it block, or if a container
// could modify the entry. It also checks entries with unknown names, so that new uses of the volume are safe without
// a change here.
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

// checkDir checks every entry of a directory, if the directory exists.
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

// checkEntries checks the type and attributes of each path in names that exists. A directory must be listed before
// its entries, so that no path is resolved through a directory that hasn't been checked.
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
