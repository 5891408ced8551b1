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

// This file checks a volume's layout: the entries of its top directory and of runtime.DiskRoot. berthd, containerd and
// runc run as root, and access those entries by path. Containers can't reach the two directories, but a volume that
// came from another node could have anything in them, such as a symlink to a host file. Everything deeper belongs to
// the volume's user, and is accessed through package tenantfiles.

const (
	maxLayoutEntries   = 1000 // per checked directory
	maxLayoutFileBytes = 4096 // for each of layoutFiles
)

// layoutDirs are the paths that must be directories, if they exist.
var layoutDirs = []string{
	runtime.DiskData,
	runtime.DiskDataWork,
	runtime.DiskResults,
	runtime.DiskInputs,
	runtime.DiskPrevious,
	runtime.DiskRoot,
	path.Join(runtime.DiskRoot, runtime.LayerUpper),
	path.Join(runtime.DiskRoot, runtime.LayerWork),
	runtime.DiskOldRoot,
	path.Join(runtime.DiskOldRoot, runtime.LayerUpper),
}

// layoutFiles are the paths that must be small regular files, if they exist.
var layoutFiles = []string{
	markerName,
	runtime.DiskUploadMark,
	path.Join(runtime.DiskRoot, runtime.LayerImage),
}

// checkContent returns ErrCorrupt unless the filesystem mounted at top has a safe layout and is the volume id.
func checkContent(top, id string) error {
	if err := checkLayout(top); err != nil {
		return err
	}
	return checkMarker(top, id)
}

// checkLayout checks the layout of the filesystem mounted at top. It returns ErrCorrupt if an entry could redirect a
// root process outside the volume (a symlink), make the process block (a pipe), or be modified by a container (a hard
// link). It also checks entries with unknown names, so that new uses of the volume are safe without a change here.
func checkLayout(top string) error {
	corrupt := func(err error) error {
		return fmt.Errorf("unexpected files in volume: %w: %w", err, runtime.ErrCorrupt)
	}

	// Check the known paths first, so that checkDir doesn't open a directory that's really a symlink.
	known := slices.Concat([]string{"."}, layoutDirs, layoutFiles, []string{runtime.DiskUpload})
	if err := checkEntries(top, known); err != nil {
		return corrupt(err)
	}

	for _, dir := range []string{".", runtime.DiskRoot} {
		if err := checkDir(top, dir); err != nil {
			return corrupt(err)
		}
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

	// If two entries had the same name, the kernel could give us one now and the other one later.
	sorted := slices.Sorted(slices.Values(names))
	if unique := slices.Compact(sorted); len(unique) < len(names) {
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
	const writeProtected = unix.STATX_ATTR_IMMUTABLE | unix.STATX_ATTR_APPEND |
		unix.STATX_ATTR_ENCRYPTED | unix.STATX_ATTR_VERITY

	for _, name := range names {
		var stat unix.Statx_t
		err := unix.Statx(unix.AT_FDCWD, top+"/"+name, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BASIC_STATS, &stat)
		if errors.Is(err, unix.ENOENT) {
			continue
		}
		if err != nil {
			return fmt.Errorf("%q: %w", name, err)
		}

		isDir := stat.Mode&unix.S_IFMT == unix.S_IFDIR
		plainFile := stat.Mode&unix.S_IFMT == unix.S_IFREG && stat.Nlink == 1
		switch {
		case !isDir && slices.Contains(layoutDirs, name):
			return fmt.Errorf("%q isn't a directory", name)
		case !isDir && !plainFile:
			return fmt.Errorf("%q is a link, pipe or device", name)
		case slices.Contains(layoutFiles, name) && (isDir || stat.Size > maxLayoutFileBytes):
			return fmt.Errorf("%q is too large or isn't a file", name)
		case stat.Attributes&writeProtected != 0:
			return fmt.Errorf("%q is immutable or otherwise write-protected", name)
		}
	}
	return nil
}
