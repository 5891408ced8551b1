package containerd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/containerd/containerd/v2/core/mount"
	continuity "github.com/containerd/continuity/fs"
	"github.com/moby/sys/user"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/tenantfiles"
)

// maxUserFile limits the size of /etc/passwd and of /etc/group in an image, in bytes.
const maxUserFile = 1 * mib

// imagesDir returns the directory for the mounts of readFiles and mountShares.
func (c Config) imagesDir() string { return filepath.Join(filepath.Dir(c.MountDir), "images") }

// readFiles mounts the files of an image or of a container read-only, calls read with the path of the
// mount, and unmounts the files.
//
// The files aren't trusted. Other users of the host can't reach the mount, because its parent directory is private: the
// files may contain a setuid-root program. On the mount, devices can't be opened. read must use the package
// tenantfiles.
func (r *Runtime) readFiles(layers []mount.Mount, read func(root string) error) (err error) {
	parent := r.cfg.imagesDir()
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
		return fmt.Errorf("mount the files: %w", err)
	}
	return read(root)
}

// removeStaleMounts removes the mounts of readFiles and mountShares that a killed berthd has left. Such a
// mount would keep the disk of a container in use.
func (c Config) removeStaleMounts() error {
	if err := unmountBelow(c.imagesDir()); err != nil {
		return err
	}
	stale, err := filepath.Glob(filepath.Join(c.imagesDir(), "*"))
	for _, dir := range stale {
		err = errors.Join(err, os.Remove(dir))
	}
	return err
}

// createSources creates the missing Source directory of each mount that has FromImage set.
func (r *Runtime) createSources(ctx context.Context, mounts []runtime.Mount, layers []mount.Mount, details *imageDetails) error {
	for _, m := range mounts {
		if _, err := os.Lstat(m.Source); !m.FromImage || err == nil {
			continue
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		err := r.readFiles(layers, func(root string) error { return copyFromImage(ctx, root, m, details.user) })
		if err != nil {
			return fmt.Errorf("copy the image's files at %s to the disk: %w", m.Target, err)
		}
	}
	return nil
}

// copyFromImage creates m.Source as a copy of the image's directory at m.Target. The image is
// mounted at root. The copy gets its final name when the copy is complete and on disk, so that a
// crash leaves no incomplete source.
func copyFromImage(ctx context.Context, root string, m runtime.Mount, owner specs.User) error {
	work := m.Source + ".new"
	if err := removeTree(ctx, work); err != nil {
		return err
	}
	target, err := tenantfiles.Resolve(root, m.Target)
	if err != nil {
		return err
	}
	from := filepath.Join(root, target)
	if info, err := os.Lstat(from); err == nil && info.IsDir() && target != "/" {
		if err := continuity.CopyDir(work, from); err != nil {
			return errors.Join(err, removeTree(ctx, work))
		}
	} else if err := makeOwned(work, owner); err != nil {
		return err
	}
	dir, err := os.Open(work) // #nosec G304 -- created above
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Syncfs(int(dir.Fd())); err != nil {
		return err
	}
	return os.Rename(work, m.Source)
}

// makeOwned creates a directory that belongs to owner. All users can read the directory.
func makeOwned(dir string, owner specs.User) error {
	if err := os.Mkdir(dir, 0o755); err != nil { // #nosec G301 -- a directory for all users of the container
		return err
	}
	return errors.Join(os.Chmod(dir, 0o755), os.Chown(dir, int(owner.UID), int(owner.GID))) // #nosec G302 -- independent of the umask
}

// readUser returns the user of an image and the home directory of this user, or "" if the user has
// none. declared is the user in the configuration of the image; readUser looks up names in the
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
		return found, "", fmt.Errorf("%w: user %q of the image: %w", runtime.ErrInvalid, declared, err)
	}
	found = specs.User{UID: uint32(u.Uid), GID: uint32(u.Gid)} // #nosec G115 -- GetExecUser checks the range
	for _, gid := range u.Sgids {
		found.AdditionalGids = append(found.AdditionalGids, uint32(gid)) // #nosec G115 -- as above
	}
	return found, u.Home, nil
}

// readUserFile returns the content of /etc/passwd or /etc/group of an image. A missing file counts as
// empty.
func readUserFile(root, name string) ([]byte, error) {
	content, err := tenantfiles.ReadFile(root, name, maxUserFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: the image's users can't be read: %w", runtime.ErrInvalid, err)
	}
	return content, nil
}
