package containerd

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"berth/internal/message"
)

// A share is for data, never for a home directory. Containers act as the directory's owner, so they could read the
// owner's keys, or add one and log in to the host. These checks catch an operator's mistake. They can't find every
// credential, and don't try to.

// shareDataAdvice ends the errors about a directory that can't be a share at all.
const shareDataAdvice = "Share a directory that holds only data, such as /srv/datasets"

// systemDirs hold the host's configuration or state, all the way down.
var systemDirs = []string{"/boot", "/etc", "/proc", "/sys"}

// hiddenDataDirs are the dot directories of a home in which programs keep models and datasets. .cache can only be
// shared one program at a time.
var hiddenDataDirs = []string{".cache", ".keras/datasets", ".ollama/models"}

// homeMarkers are the entries that give a home directory away, even if its user isn't in /etc/passwd. useradd puts
// .bash_logout into every new home. Unlike .bashrc, no installer creates it in a scratch directory.
var homeMarkers = []string{".ssh", ".bash_logout"}

// These limit the search for homes inside a share, which is repeated every 30 seconds and may face millions of files.
const (
	maxHomeDepth      = 2   // as in home/anna
	maxEntriesPerDir  = 256 // entries read from one directory
	maxDirsPerDepth   = 128 // directories examined at each depth
	maxSearchedMounts = 32  // filesystems searched, each from its own top
)

// checkDataDirectory returns an error if a share would expose a home, the system's or berthd's files, or those in one
// of the private directories (see runtime.Mount.Private). Members see the error, so it has neither the share's path
// nor anything about other shares.
func (r *Runtime) checkDataDirectory(dir *os.File, readOnly bool, private []string) error {
	passwd, err := os.ReadFile(cmp.Or(r.passwdFile, "/etc/passwd"))
	if err != nil {
		return fmt.Errorf("can't look for home directories: %w", err)
	}
	table, err := readMountTable(dir, r.cfg.RunDir)
	if err != nil {
		return fmt.Errorf("can't read the mount table: %w", err)
	}

	// The share's parts are its own directory, followed by the mounts below it. Only a read-only share includes those.
	parts := table.tree(table.lookUp(dir.Name()))
	if !readOnly {
		parts = parts[:1]
	}
	top := parts[0]

	berthdDirs := slices.Clone(r.cfg.HostDirs)
	if r.cfg.RunDir != "" {
		berthdDirs = append(berthdDirs, r.cfg.RunDir)
	}
	protected := findProtected(table, homesIn(string(passwd)), berthdDirs, private)

	// Compare each part with the directories that are known to need protection.
	for i, part := range parts {
		problem := protected.problemWith(part, top)
		if problem == "" {
			continue
		}
		if i == 0 {
			return message.Errorf("directory %s", problem).Advise(shareDataAdvice)
		}
		return message.Errorf("the mount at %.120q %s", relativePath(top.hostPath, part.hostPath), problem).
			Advise("Unmount it, or share a directory that doesn't include it")
	}

	// Search the parts for homes that /etc/passwd doesn't list.
	for _, part := range parts[:min(len(parts), maxSearchedMounts)] {
		if !part.canRead && part.hostPath != top.hostPath {
			continue // another file server could hang
		}

		marker, err := findHomeMarker(dir, relativePath(top.hostPath, part.hostPath), readOnly)
		if err != nil {
			return fmt.Errorf("can't look for home directories: %w", err)
		}
		if marker != "" {
			return message.Errorf("directory contains %.120q, so it may expose a home directory", marker).
				Advise("Share only a data directory. If there is no home, remove %.120q from the share", marker)
		}
	}
	return nil
}

// protectedDirs are the directories that a share must not expose.
type protectedDirs struct {
	homes, keys    []resolvedDir
	system, berthd []resolvedDir
	private        [][]resolvedDir // for each private share, its directory and then the mounts below it
}

func findProtected(table *mountTable, homes, berthdDirs, private []string) (p protectedDirs) {
	// Mounts in a home aren't protected. They are usually data disks that the user wants to have at hand.
	for _, home := range append([]string{"/home", "/root"}, homes...) {
		p.homes = append(p.homes, table.resolve(home))
		p.keys = append(p.keys, table.resolve(path.Join(home, ".ssh")))
	}

	for _, dir := range systemDirs {
		p.system = append(p.system, table.tree(table.resolve(dir))...)
	}
	for _, dir := range berthdDirs {
		p.berthd = append(p.berthd, table.tree(table.resolve(dir))...)
	}

	// A share's path has no symlinks. Following one that a container planted would let it take other shares away.
	for _, dir := range private {
		p.private = append(p.private, table.tree(table.lookUp(dir)))
	}
	return p
}

// problemWith says why part can't be shared, or returns "" if it can. part is either top, which is the share's
// directory, or a mount below it. A directory inside a home is fine, since that's where many datasets are.
func (p protectedDirs) problemWith(part, top resolvedDir) string {
	overlaps := func(dir resolvedDir) bool { return part.includes(dir) || dir.contains(part.location) }
	isHiddenIn := func(home resolvedDir) bool {
		inFilesystem := home.device == part.device && isHiddenBelow(home.path, part.path)
		return inFilesystem || isHiddenBelow(home.hostPath, part.hostPath)
	}
	exposes := func(private []resolvedDir) bool { return exposesPrivate(part, top, private) }

	isKernel := part.fsType == "proc" || part.fsType == "sysfs" // each mount can have a device of its own
	isInSSH := slices.Contains(strings.Split(part.hostPath+part.path, "/"), ".ssh")

	switch {
	case slices.ContainsFunc(p.homes, part.includes):
		return "is or contains a home directory"
	case isKernel, isInSSH, slices.ContainsFunc(p.system, overlaps):
		return "holds the node's configuration or keys"
	case slices.ContainsFunc(p.keys, part.includes):
		return "holds the SSH keys of a home directory"
	case slices.ContainsFunc(p.homes, isHiddenIn), isHiddenBelow(usualHome(part.hostPath), part.hostPath):
		return "is in a hidden directory of a home, where programs keep credentials"
	case slices.ContainsFunc(p.berthd, overlaps):
		return "overlaps berthd's data directory"
	case slices.ContainsFunc(p.private, exposes):
		return "has files of a share that allows fewer users"
	}
	return ""
}

// exposesPrivate reports whether part, which belongs to the share at top, has files of a private share. private holds
// that share's directory, followed by the mounts below it.
func exposesPrivate(part, top resolvedDir, private []resolvedDir) bool {
	privateTop := private[0]
	privateMounts := private[1:]

	// An operator can publish a piece of a private share by sharing one of its subdirectories. The mounts in that
	// subdirectory must not bring in any other pieces.
	if isBelow(top.hostPath, privateTop.hostPath) {
		inPublishedPiece := top.contains(part.location)
		return !inPublishedPiece && part.overlaps(privateTop.location)
	}

	if part.overlaps(privateTop.location) {
		return true
	}

	// The private share's mounts are private too, except for one that holds this share. A share doesn't become private
	// by also being mounted inside a private one.
	return slices.ContainsFunc(privateMounts, func(mount resolvedDir) bool {
		return part.overlaps(mount.location) && !mount.contains(top.location)
	})
}

// usualHome returns the directory in /home that name would be in. It covers users who aren't in /etc/passwd.
func usualHome(name string) string {
	user, _, _ := strings.Cut(strings.TrimPrefix(name, "/home/"), "/")
	return path.Join("/home", user)
}

// isHiddenBelow reports whether name is or is in one of home's dot directories, other than the hiddenDataDirs.
func isHiddenBelow(home, name string) bool {
	if !isBelow(name, home) {
		return false
	}

	relative := relativePath(home, name)
	isData := func(prefix string) bool { return strings.HasPrefix(relative+"/", prefix+"/") }
	if relative != ".cache" && slices.ContainsFunc(hiddenDataDirs, isData) {
		return false
	}
	return strings.HasPrefix(relative, ".")
}

// relativePath returns the path from dir to name, which must be within it.
func relativePath(dir, name string) string { return path.Join(".", strings.TrimPrefix(name, dir)) }

// homesIn returns the home directories in /etc/passwd, except those of accounts that nobody can log in to. The "home"
// of such an account is often just the data of a service.
func homesIn(passwd string) (homes []string) {
	const homeField, shellField = 5, 6
	for line := range strings.Lines(passwd) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if len(fields) <= shellField || !path.IsAbs(fields[homeField]) {
			continue
		}
		if shell := path.Base(fields[shellField]); shell != "nologin" && shell != "false" {
			homes = append(homes, path.Clean(fields[homeField]))
		}
	}
	return homes
}

// findHomeMarker returns the relative path of one of the homeMarkers near start, which is the top of a share or a mount
// point in it. It returns "" if it finds none.
func findHomeMarker(share *os.File, start string, readOnly bool) (string, error) {
	var top unix.Stat_t
	if err := unix.Fstat(int(share.Fd()), &top); err != nil {
		return "", err
	}

	mount, err := openBeneath(share, start, 0)
	if err != nil {
		return "", nil // it's gone, a file, or closed to root by a file server
	}
	defer mount.Close()

	// Search breadth first. level holds the directories at the current depth.
	level := []string{"."}
	for depth := 0; depth <= maxHomeDepth; depth++ {
		var next []string
		for _, name := range level {
			dir, err := openBeneath(mount, name, unix.RESOLVE_NO_XDEV) // another mount could hang
			if err != nil {
				continue // it's gone, on another filesystem, or closed to root by a file server
			}

			marker, owner := homeMarkerIn(dir)
			if depth < maxHomeDepth && len(next) < maxDirsPerDepth {
				next = append(next, subdirectories(dir, name)...)
			}
			dir.Close()

			// Whatever containers write belongs to the share's owner. If that counted, anybody could take a scratch
			// share away from everybody else by unpacking a backup of their home in it.
			fromContainer := !readOnly && depth > 0 && owner == top.Uid
			if marker != "" && !fromContainer {
				return path.Join(start, name, marker), nil
			}
		}
		level = next[:min(len(next), maxDirsPerDepth)]
	}
	return "", nil
}

// openBeneath opens a directory in a share. It follows no symlinks, which containers could have planted. resolve has
// more flags for openat2.
func openBeneath(share *os.File, name string, resolve uint64) (*os.File, error) {
	fd, err := unix.Openat2(int(share.Fd()), name, &unix.OpenHow{
		Flags:   unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS | resolve,
	})
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), filepath.Join(share.Name(), name)), nil // #nosec G115 -- not negative
}

// homeMarkerIn returns the first of the homeMarkers that dir has, and its owner. marker is empty if dir has none.
func homeMarkerIn(dir *os.File) (marker string, owner uint32) {
	for _, name := range homeMarkers {
		var stat unix.Stat_t
		if err := unix.Fstatat(int(dir.Fd()), name, &stat, unix.AT_SYMLINK_NOFOLLOW); err == nil {
			return name, stat.Uid
		}
	}
	return "", 0
}

// subdirectories returns the directories among the first entries of dir, each joined to prefix.
func subdirectories(dir *os.File, prefix string) (names []string) {
	entries, _ := dir.ReadDir(maxEntriesPerDir) // an error only means fewer entries
	for _, entry := range entries {
		if entry.IsDir() {
			names = append(names, path.Join(prefix, entry.Name()))
		}
	}
	return names
}
