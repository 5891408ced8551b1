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

// maxUserFile limits the size of an image's /etc/passwd and /etc/group, in bytes each.
const maxUserFile = 1 * mib

// withReadOnlyMount mounts an image's or container's files read-only, calls read with the mount's path, and unmounts
// them again.
//
// The files are untrusted, so read must access them through package tenantfiles. They could include a setuid-root
// program, so the mount is in a private directory that other users on the host can't reach. The mount is also nosuid,
// nodev and noexec.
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

	// Unmount even if mounting fails, because it may have partly succeeded.
	defer func() {
		unmountErr := mount.UnmountMounts(guarded, root, unix.UMOUNT_NOFOLLOW)
		err = errors.Join(err, unmountErr)
	}()
	if err := mount.All(guarded, root); err != nil {
		return fmt.Errorf("mount image layers: %w", err)
	}
	return read(root)
}

// readUser looks up a user in the image that's mounted at root. declared is the USER setting from the image's
// configuration. readUser also returns the user's home directory, which is empty if the user isn't in /etc/passwd.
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

// canWriteTo reports whether a user can create files in a directory of the image that's mounted at root. It's always
// true for UID 0, which can also create a missing directory.
func canWriteTo(root, dir string, u specs.User) bool {
	if u.UID == 0 {
		return true
	}

	_, stat, ok := findDir(root, dir)
	if !ok {
		return false
	}

	inGroup := stat.Gid == u.GID || slices.Contains(u.AdditionalGids, stat.Gid)
	groupWritable := stat.Mode&unix.S_IWGRP != 0
	worldWritable := stat.Mode&unix.S_IWOTH != 0
	return stat.Uid == u.UID || (inGroup && groupWritable) || worldWritable
}

// findDir returns the host path of a directory in the image that's mounted at root. ok is false if the image has no
// such directory, or if dir resolves to the root directory.
func findDir(root, dir string) (path string, stat unix.Stat_t, ok bool) {
	resolved, err := tenantfiles.Resolve(root, dir)
	path = filepath.Join(root, resolved)
	if err != nil || resolved == "/" {
		return path, stat, false
	}

	if err := unix.Lstat(path, &stat); err != nil {
		return path, stat, false
	}
	return path, stat, stat.Mode&unix.S_IFMT == unix.S_IFDIR
}

// readUserFile reads an image's /etc/passwd or /etc/group. A missing file counts as empty.
func readUserFile(root, name string) ([]byte, error) {
	content, err := tenantfiles.ReadFile(root, name, maxUserFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: can't read the image's user database: %w", runtime.ErrInvalid, err)
	}
	return content, nil
}
