package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"berth/internal/message"
)

// Move describes how the data directory differs from the one that berthd used last. The caller must close it.
type Move struct {
	// From is the previous data directory, as it was configured. It's the same as To if a symlink or mount has changed.
	From, To string

	// Refusal is set if starting in To would leave the node's data behind. Fix is then the most likely remedy.
	Refusal error
	Fix     string

	last     location // what the location file says about the previous directory
	original string   // a path to the previous directory, or empty if it's gone
	covered  bool     // another filesystem is mounted over the previous directory
	beneath  *os.File // if covered is set, the open mount through which original leads
}

// Inspect compares dir with the location file. It returns nil if dir is the directory that berthd used last, or if
// berthd has never run. It changes nothing.
func Inspect(locationFile, dir string) (*Move, error) {
	var last location
	if err := readJSON(locationFile, &last); err != nil {
		return nil, message.Errorf("can't tell where the data directory was: %w", err).
			Advise("If data_dir is right and its disk is mounted: rm %s", locationFile)
	}

	here := readStamp(dir)
	hasStamp := here.ID != ""
	sameCluster := here.ID == last.Stamp.ID
	samePlace := dir == last.Path && findPlace(dir) == last.Place
	_, err := os.Stat(filepath.Join(dir, "node-id"))
	hasNodeData := err == nil

	switch {
	case last.Path == "":
		return nil, nil //nolint:nilnil // berthd has never run
	case sameCluster && here.Count > last.Stamp.Count:
		return nil, nil //nolint:nilnil // berthd ran here last, but couldn't write the location file
	case samePlace && here == last.Stamp:
		return nil, nil //nolint:nilnil // nothing has changed
	case samePlace && !hasStamp && hasNodeData:
		return nil, nil //nolint:nilnil // only the stamp was lost
	}

	// Look for the previous directory to copy from, unless dir has another node's data, which a copy would overwrite.
	m := &Move{From: last.Path, To: dir, last: last}
	foreign := !sameCluster && (hasStamp || hasNodeData)
	if !foreign {
		m.findOriginal()
	}
	if sameCluster && !m.HasOriginal() {
		m.findRenamedOriginal()
	}

	// Whatever is missing or outdated can be copied from the original. Without one, dir has to be complete.
	current := sameCluster && here.Count == last.Stamp.Count
	switch {
	case m.HasOriginal() || current || last.Disposable:
		// berthd can start without losing anything.
	case foreign:
		m.refuse(locationFile, "holds another node's or cluster's data")
	case sameCluster:
		m.refuse(locationFile, "is an outdated copy")
	default:
		m.refuse(locationFile, "is empty or missing")
	}
	return m, nil
}

// refuse sets m.Refusal and m.Fix. problem says what's wrong with the new directory.
func (m *Move) refuse(locationFile, problem string) {
	where := m.last.Place.Path
	advice := "Move that data back, or set data_dir to where it is now"
	m.Fix = "move this node's data back to " + where + ", or set data_dir to where it is now"

	if mounted, _ := mountinfo.Mounted(m.last.Mount); !mounted { // a missing mount point isn't mounted
		where += " on a disk that isn't mounted now"
		m.Fix = "mount " + m.last.Mount + " && systemctl restart berthd"
		advice = "Mount " + m.last.Mount + ", and add it to /etc/fstab"
	}

	m.Refusal = message.Errorf("data directory %s %s, and this node's data was last in %s", m.To, problem, where).
		Advise("%s", advice).
		Advise("To give up that data and start with what's in %s: rm %s", m.To, locationFile)
}

// findOriginal looks for the previous directory at its old path, and beneath any filesystem that now hides it.
func (m *Move) findOriginal() {
	path := m.last.Place.Path
	if m.isOriginal(path) {
		m.original = path
		return
	}

	// Clone the mount that the directory was on. A clone doesn't include the filesystems that are mounted on top, so
	// it shows the files that they hide. It can be reached through /proc for as long as it's open.
	fd, err := unix.OpenTree(unix.AT_FDCWD, m.last.Mount, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return
	}
	m.beneath = os.NewFile(uintptr(fd), m.last.Mount)

	path = filepath.Join(fmt.Sprint("/proc/self/fd/", fd), strings.TrimPrefix(path, m.last.Mount))
	if m.isOriginal(path) {
		m.original = path
		m.covered = true
	}
}

// findRenamedOriginal looks for the previous directory under a name such as berth.old, which operators give it to make
// way for a symlink or mount point. Containers may have kept writing to it since it was copied.
func (m *Move) findRenamedOriginal() {
	parent := filepath.Dir(m.last.Place.Path)
	siblings, _ := os.ReadDir(parent) // a missing directory has no entries
	for _, sibling := range siblings {
		path := filepath.Join(parent, sibling.Name())
		if findPlace(path).Inode == m.last.Place.Inode && m.isOriginal(path) {
			m.original = path
		}
	}
}

// isOriginal reports whether path has the stamp that berthd wrote last, and isn't the new directory itself.
func (m *Move) isOriginal(path string) bool {
	return readStamp(path) == m.last.Stamp && !isSameFile(path, m.To)
}

func isSameFile(a, b string) bool {
	aInfo, aErr := os.Stat(a)
	bInfo, bErr := os.Stat(b)
	return aErr == nil && bErr == nil && os.SameFile(aInfo, bInfo)
}

// Close releases the view of a hidden directory.
func (m *Move) Close() {
	if m.beneath != nil {
		_ = m.beneath.Close() // nothing is buffered
	}
}

// HasOriginal reports whether the previous directory still exists, so that Copy has something to do.
func (m *Move) HasOriginal() bool { return m.original != "" }

// IsDaemonRunning reports whether another berthd is still using the previous directory.
func (m *Move) IsDaemonRunning() bool { return m.last.Stamp.isRunning() }

// Volumes returns the mount points of the volumes and caches that are still mounted from the previous directory.
func (m *Move) Volumes() ([]string, error) {
	// A directory that's renamed takes its mounts along, so look in every place.
	dirs := []string{m.last.Place.Path, m.original, findPlace(m.To).Path}

	// Volumes and caches are loop devices, mounted at volumes/mounts/* and volumes/caches/mounts/*.
	const loopMajor = 7
	mounts, err := mountinfo.GetMounts(func(mount *mountinfo.Info) (skip, stop bool) {
		isBelow := func(dir string) bool { return dir != "" && strings.HasPrefix(mount.Mountpoint, dir+"/volumes/") }
		isVolume := mount.Major == loopMajor && filepath.Base(filepath.Dir(mount.Mountpoint)) == "mounts"
		return !isVolume || !slices.ContainsFunc(dirs, isBelow), false
	})

	var paths []string
	for _, mount := range mounts {
		paths = append(paths, mount.Mountpoint)
	}
	return paths, err
}

// Uncovered calls work while the previous directory is visible at its path. If a filesystem has been mounted over it,
// Uncovered detaches that filesystem until work returns, because there's no other way to unmount the volumes beneath.
func (m *Move) Uncovered(work func() error) error {
	if !m.covered {
		return work()
	}

	cover := findMountPoint(m.last.Place.Path)
	fd, err := unix.OpenTree(unix.AT_FDCWD, cover, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return fmt.Errorf("set aside the filesystem at %s: %w", cover, err)
	}
	defer unix.Close(fd)
	if err := unix.Unmount(cover, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("set aside the filesystem at %s: %w", cover, err)
	}

	workErr := work()
	if err := unix.MoveMount(fd, "", unix.AT_FDCWD, cover, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return errors.Join(workErr, fmt.Errorf("mount %s again: %w", cover, err))
	}
	return workErr
}

// RemoveFromOriginal deletes a file in the previous directory, if it still exists. Use it only for files that berthd
// can recreate.
func (m *Move) RemoveFromOriginal(name string) error {
	if m.original == "" {
		return nil
	}
	return os.RemoveAll(filepath.Join(m.original, name))
}
