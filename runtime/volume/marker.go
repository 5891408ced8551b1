package volume

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

// markerName is the file in the root directory of each volume that contains the volume's ID. Containers
// can't reach that directory, so if the marker is missing or different, the mounted filesystem isn't
// the volume.
const markerName = ".berth-volume"

// checkMarker returns ErrCorrupt if the filesystem mounted at path isn't the volume id.
func checkMarker(path, id string) error {
	// In the wrong filesystem, the marker could be a symlink or a named pipe, so don't follow it or block on it.
	marker, err := os.OpenFile(filepath.Join(path, markerName), os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("filesystem at %s isn't a berth volume: %w: %w", path, err, runtime.ErrCorrupt)
	}
	defer marker.Close()

	var stat unix.Stat_t
	if err := unix.Fstat(int(marker.Fd()), &stat); err != nil {
		return fmt.Errorf("stat %s: %w", marker.Name(), err)
	}
	if stat.Mode&unix.S_IFMT != unix.S_IFREG || stat.Uid != 0 {
		return fmt.Errorf("%s isn't a regular file owned by root: %w", marker.Name(), runtime.ErrCorrupt)
	}

	const limit = maxIDLength + 2 // the newline, plus one byte to notice an ID that's too long
	raw, err := io.ReadAll(io.LimitReader(marker, limit))
	if err != nil {
		return fmt.Errorf("read %s: %w: %w", marker.Name(), err, runtime.ErrCorrupt)
	}
	if found := strings.TrimSuffix(string(raw), "\n"); found != id {
		return fmt.Errorf("filesystem at %s is volume %q, expected %s: %w", path, found, id, runtime.ErrCorrupt)
	}
	return nil
}

// rewriteMarker writes id to the marker file of the filesystem mounted at path. The filesystem must have passed
// checkLayout, which guarantees that the marker is a regular file.
func rewriteMarker(path, id string) error {
	marker, err := os.OpenFile(filepath.Join(path, markerName), os.O_WRONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return fmt.Errorf("filesystem isn't a berth volume: %w: %w", err, runtime.ErrCorrupt)
	}

	// Overwrite the old ID before truncating, so that the file keeps its disk block. If the filesystem is full, we
	// couldn't allocate a new one.
	n, err := marker.WriteString(id + "\n")
	if err != nil {
		return errors.Join(err, marker.Close())
	}
	if err := marker.Truncate(int64(n)); err != nil {
		return errors.Join(err, marker.Close())
	}
	return errors.Join(marker.Sync(), marker.Close())
}
