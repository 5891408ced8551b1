package containerd

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/moby/sys/user"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/tenantfiles"
)

// maxUserFile limits the size of /etc/passwd and of /etc/group in an image, in bytes.
const maxUserFile = 1 * mib

// withReadOnlyMount mounts the files of an image or of a container read-only, calls read with the path of the
// mount, and unmounts the files.
//
// The files aren't trusted. Other users of the host can't reach the mount, because its parent directory is private: the
// files may contain a setuid-root program. On the mount, devices can't be opened. read must use the package
// tenantfiles.
func (r *Runtime) withReadOnlyMount(layers []mount.Mount, read func(root string) error) (err error) {
	parent := r.cfg.tempMountsDir()
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return err
	}

	root, err := os.MkdirTemp(parent, "")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.Remove(root)) }() // RemoveAll could delete the mounted files

	guarded := make([]mount.Mount, len(layers))
	for i, layer := range layers {
		layer.Options = append(slices.Clone(layer.Options), "ro", "nosuid", "nodev", "noexec")
		guarded[i] = layer
	}
	defer func() { err = errors.Join(err, mount.UnmountMounts(guarded, root, unix.UMOUNT_NOFOLLOW)) }()

	if err := mount.All(guarded, root); err != nil {
		return fmt.Errorf("mount image layers: %w", err)
	}
	return read(root)
}

// readUser returns the user of an image and the home directory of this user in /etc/passwd, or "" if the
// file doesn't have the user. declared is the user in the configuration of the image; readUser looks up names in the
// files of the image, which is mounted at root.
func readUser(root, declared string) (found specs.User, home string, err error) {
	passwd, err := readUserFile(root, "/etc/passwd")
	if err != nil {
		return found, "", err
	}

	group, err := readUserFile(root, "/etc/group")
	if err != nil {
		return found, "", err
	}

	u, err := user.GetExecUser(declared, nil, bytes.NewReader(passwd), bytes.NewReader(group))
	if err != nil {
		return found, "", fmt.Errorf("%w: image user %q: %w", runtime.ErrInvalid, declared, err)
	}

	found = specs.User{UID: uint32(u.Uid), GID: uint32(u.Gid)} // #nosec G115 -- GetExecUser checks the range
	for _, gid := range u.Sgids {
		found.AdditionalGids = append(found.AdditionalGids, uint32(gid)) // #nosec G115 -- as above
	}
	return found, u.Home, nil
}

// canWriteTo reports whether a user may create files in a directory of the image that is mounted at root. Root can
// create a missing directory too.
func canWriteTo(root, dir string, u specs.User) bool {
	if u.UID == 0 {
		return true
	}
	_, stat, ok := findDir(root, dir)
	inGroup := stat.Gid == u.GID || slices.Contains(u.AdditionalGids, stat.Gid)
	return ok && (stat.Uid == u.UID || inGroup && stat.Mode&unix.S_IWGRP != 0 || stat.Mode&unix.S_IWOTH != 0)
}

// findDir returns the path on the host of a directory of the image that is mounted at root. ok is false if the image
// has no such directory, or if dir leads to the root directory.
func findDir(root, dir string) (path string, stat unix.Stat_t, ok bool) {
	resolved, err := tenantfiles.Resolve(root, dir)
	path = filepath.Join(root, resolved)
	ok = err == nil && resolved != "/" && unix.Lstat(path, &stat) == nil && stat.Mode&unix.S_IFMT == unix.S_IFDIR
	return path, stat, ok
}

// readUserFile returns the content of /etc/passwd or /etc/group of an image. A missing file counts as
// empty.
func readUserFile(root, name string) ([]byte, error) {
	content, err := tenantfiles.ReadFile(root, name, maxUserFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: can't read the image's user database: %w", runtime.ErrInvalid, err)
	}
	return content, nil
}
