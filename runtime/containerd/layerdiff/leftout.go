package layerdiff

import (
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"berth/model/setupcache"

	"golang.org/x/sys/unix"
)

// homeLogins are the files and directories of a home directory in which well-known programs keep logins or typed commands.
var homeLogins = []string{
	".ssh", ".gnupg", ".netrc", ".git-credentials", ".config/git/credentials", ".config/gh", ".pgpass", ".pypirc", ".npmrc",
	".aws", ".azure", ".config/gcloud", ".boto", ".s3cfg", ".config/rclone", ".kube", ".docker/config.json",
	".kaggle", ".config/kaggle", ".comet.config", ".databrickscfg", ".config/berth", ".local/share/jupyter/runtime",
	".bash_history", ".zsh_history", ".ash_history", ".python_history", ".local/share/fish/fish_history",
	".ipython/profile_default/history.sqlite",
}

// isLogin reports whether a path is known for logins. home is the home directory of the container's user.
func isLogin(name, home string) bool {
	name = strings.TrimPrefix(name, setupcache.BuiltDir)
	dir, base := path.Split(name)
	if strings.HasSuffix(dir, "huggingface/") && (base == "token" || base == "stored_tokens") ||
		dir == "/etc/ssh/" && strings.HasPrefix(base, "ssh_host_") {
		return true
	}

	return slices.ContainsFunc(homeLogins, func(login string) bool {
		dir, hasLogin := strings.CutSuffix(name, login)
		if !hasLogin || !strings.HasSuffix(dir, "/") {
			return false
		}
		dir = path.Clean(dir)
		return dir == path.Clean(home) || dir == "/root" || path.Dir(dir) == "/home"
	})
}

// berthDir is the directory in each container with berth's mounts, such as the GPU driver.
const berthDir = "/.berth"

// berthFiles are the paths that berth-helper writes in a container: for SSH between the ranks of a gang, and with ldconfig.
var berthFiles = []string{berthDir, "/etc/ssh/berth", "/etc/ssh/ssh_config.d/00-berth.conf", "/var/cache/ldconfig/aux-cache"}

// isOfBerth reports whether berth has written a file, except for the mount points that MarkMountPoint has marked.
func isOfBerth(name string, info fs.FileInfo) bool {
	switch {
	case info.Mode()&fs.ModeSymlink != 0:
		target, _ := os.Readlink(name)
		isSharedModel := path.Base(path.Dir(name)) == "blobs" && path.IsAbs(target) && strings.HasSuffix(target, "/blobs/"+info.Name())
		return isSharedModel || strings.HasPrefix(target, berthDir+"/") || strings.HasPrefix(target, "/run/berth/")
	case name == "/etc/ssh/ssh_config" && info.Mode().IsRegular(): // in a gang: the file of the image after a section of berth
		return beginsWith(name, "# berth:")
	}
	return slices.Contains(berthFiles, name) || info.Name() == "host_ed25519" // the key of `berth-helper sshd`
}

func beginsWith(name, prefix string) bool {
	file, err := os.Open(name) // #nosec G304 -- below the root directory of this process
	if err != nil {
		return false
	}
	defer file.Close()
	begin, _ := io.ReadAll(io.LimitReader(file, int64(len(prefix))))
	return string(begin) == prefix
}

// isDriverLibrary reports whether a path is a library of the GPU driver, or berth's link to such a library.
func isDriverLibrary(name string) bool {
	target, err := os.Readlink(name)
	if err != nil { // /lib may be a link to /usr/lib in the image
		target, _ = os.Readlink("/usr" + name)
	}
	return strings.HasPrefix(name, berthDir+"/") || strings.HasPrefix(target, berthDir+"/")
}

// mountPointAttribute marks files and directories that only exist as mount points. Containers can neither read nor change
// attributes of the class "trusted".
const mountPointAttribute = "trusted.berth.mountpoint"

// MarkMountPoint keeps a file or directory of an upper directory out of layers for as long as it is empty. The
// path must have no links.
func MarkMountPoint(name string) error {
	return unix.Lsetxattr(name, mountPointAttribute, []byte("y"), 0)
}
