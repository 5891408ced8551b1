package layerdiff

import (
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"berth/model/process"
	"berth/model/setupcache"

	"golang.org/x/sys/unix"
)

// This file identifies the files that berth itself put in a container, which are left out when the container is saved
// as an image. Paths are as the container sees them.

// berthDir is the directory in each container that holds berth's mounts, such as the GPU driver.
const berthDir = "/.berth"

// berthFiles lists the paths that berth-helper writes in a container, when it runs ldconfig, configures sudo or sets
// up SSH between the containers of a multi-node job.
var berthFiles = []string{
	berthDir,
	process.SudoersPath,
	"/etc/ssh/berth",
	"/etc/ssh/ssh_config.d/00-berth.conf",
	"/var/cache/ldconfig/aux-cache",
}

// createdByBerth reports whether berth, rather than the user, created a file. It doesn't cover mount points, which
// MarkMountPoint marks instead.
func createdByBerth(name string, info fs.FileInfo) bool {
	if info.Mode()&fs.ModeSymlink != 0 {
		target, _ := os.Readlink(name) // an unreadable link matches nothing below

		// The container's working directory isn't saved. Without this link, the setup's own applies again.
		if name == setupcache.ProjectDir {
			return !strings.HasPrefix(target, setupcache.BuiltDir+"/")
		}

		// Package hubcache links the blobs of shared models into the container's own cache.
		sharedModel := path.Base(path.Dir(name)) == "blobs" &&
			path.IsAbs(target) &&
			strings.HasSuffix(target, "/blobs/"+info.Name())
		return sharedModel || strings.HasPrefix(target, berthDir+"/") || strings.HasPrefix(target, "/run/berth/")
	}

	// In a multi-node job, berth prepends its own section to the image's ssh_config.
	if name == "/etc/ssh/ssh_config" && info.Mode().IsRegular() {
		return fileHasPrefix(name, "# berth:")
	}

	// host_ed25519 is the host key of `berth-helper sshd`.
	return slices.Contains(berthFiles, name) || info.Name() == "host_ed25519"
}

// fileHasPrefix reports whether the named file's contents start with prefix.
func fileHasPrefix(name, prefix string) bool {
	file, err := os.Open(name) // #nosec G304 -- below the root directory of this process
	if err != nil {
		return false
	}
	defer file.Close()

	head, _ := io.ReadAll(io.LimitReader(file, int64(len(prefix)))) // a short read doesn't match
	return string(head) == prefix
}

// isDriverLibrary reports whether a path is one of the GPU driver's libraries, or berth's symlink to one.
func isDriverLibrary(name string) bool {
	target, err := os.Readlink(name)
	if err != nil { // /lib may be a link to /usr/lib in the image
		target, _ = os.Readlink("/usr" + name)
	}
	return strings.HasPrefix(name, berthDir+"/") || strings.HasPrefix(target, berthDir+"/")
}

// mountPointAttribute marks files and directories that exist only as mount points. Containers can't read or change
// extended attributes in the "trusted" namespace.
const mountPointAttribute = "trusted.berth.mountpoint"

// MarkMountPoint marks a file or directory in an overlay's upper directory as a mount point. Saved layers leave out a
// marked path as long as it's empty. name must not contain symlinks.
func MarkMountPoint(name string) error {
	return unix.Lsetxattr(name, mountPointAttribute, []byte("y"), 0)
}
