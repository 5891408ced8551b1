// Package datadir notices when berthd's data directory has moved, or isn't there, and finishes the move.
//
// Two small files make that possible. The stamp, in the data directory, has a random ID and counts berthd's starts and
// stops. The location file, on the root disk, has the same stamp and says where the directory was. Comparing the two
// shows whether a directory is a current copy, an outdated copy, another cluster's directory or an empty mount point.
package datadir

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
)

// StampFile is the name of the stamp in the data directory.
const StampFile = "stamp"

// A stamp identifies a data directory and its age. The zero value means that the directory has no stamp.
type stamp struct {
	ID    string `json:"id"`
	Count int    `json:"count"`
	// PID is berthd's process ID, or 0 if it stopped cleanly. A copy that has a PID was made while files were changing.
	PID int `json:"pid,omitempty"`
}

// location is the contents of the location file.
type location struct {
	Stamp stamp  `json:"stamp"`
	Path  string `json:"path"` // as configured
	Place place  `json:"place"`
	Mount string `json:"mount"` // the mount point of the directory's filesystem

	// Disposable is set if nothing is lost by starting without this directory.
	Disposable bool `json:"disposable,omitempty"`
}

// A place is where a path really leads. It changes with a new symlink or mount, even though the path doesn't.
type place struct {
	Path   string `json:"path"` // with symlinks resolved
	Device uint64 `json:"device"`
	Inode  uint64 `json:"inode"`
}

// findPlace returns the zero value if dir doesn't exist.
func findPlace(dir string) place {
	resolved, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return place{}
	}
	var stat unix.Stat_t
	if err := unix.Stat(resolved, &stat); err != nil {
		return place{}
	}
	return place{Path: resolved, Device: stat.Dev, Inode: stat.Ino}
}

// findMountPoint returns the mount point of the filesystem that a path without symlinks is on.
func findMountPoint(path string) string {
	for path != filepath.Dir(path) {
		if mounted, _ := mountinfo.Mounted(path); mounted { // a path that can't be read isn't a mount point
			break
		}
		path = filepath.Dir(path)
	}
	return path
}

// readJSON leaves value unchanged if the file doesn't exist.
func readJSON(file string, value any) error {
	text, err := os.ReadFile(file) // #nosec G304 -- berthd's own files
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, value); err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	return nil
}

func writeJSON(file string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return durablefile.Write(file, append(text, '\n'))
}

// readStamp treats a damaged stamp like a missing one.
func readStamp(dir string) stamp {
	var s stamp
	if err := readJSON(filepath.Join(dir, StampFile), &s); err != nil {
		return stamp{}
	}
	return s
}

// Use is one period during which berthd works in the data directory.
type Use struct {
	file string   // the path of the location file
	last location // the contents of the location file
}

// Begin records in the location file that this process is now using dir. Every copy made before is then outdated.
func Begin(locationFile, dir string) (*Use, error) {
	u := &Use{file: locationFile, last: location{Stamp: readStamp(dir), Path: dir, Place: findPlace(dir)}}
	u.last.Mount = findMountPoint(u.last.Place.Path)
	if u.last.Stamp.ID == "" {
		u.last.Stamp.ID = rand.Text()
	}

	u.last.Stamp.PID = os.Getpid()
	return u, u.save()
}

// End records that berthd has stopped. unused says that the node has never run anything, and has no other nodes.
func (u *Use) End(unused bool) error {
	// If the directory was moved away meanwhile, whatever is at its path now must not be marked as current.
	if findPlace(u.last.Path) != u.last.Place || readStamp(u.last.Path).ID != u.last.Stamp.ID {
		return nil
	}

	// A directory on another disk is never disposable. If it's missing, that disk isn't mounted, and berthd would fill
	// the root disk instead.
	onRootDisk := u.last.Place.Device == findPlace(filepath.Dir(u.file)).Device
	u.last.Disposable = unused && onRootDisk
	u.last.Stamp.PID = 0
	return u.save()
}

// save writes the stamp first, so that after a crash the directory is never older than the location file says.
func (u *Use) save() error {
	u.last.Stamp.Count++
	if err := writeJSON(filepath.Join(u.last.Path, StampFile), u.last.Stamp); err != nil {
		return err
	}
	return writeJSON(u.file, u.last)
}

// isRunning reports whether the berthd that wrote the stamp is another process that's still running.
func (s stamp) isRunning() bool {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", s.PID)) // empty if there's no such process
	return s.PID != os.Getpid() && strings.TrimSpace(string(name)) == "berthd"
}
