package containerd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/containerd/containerd/v2/core/mount"
	continuity "github.com/containerd/continuity/fs"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
	"berth/runtime"
	"berth/runtime/tenantfiles"
)

// A data directory is a directory on the disk of a container that is kept when the container gets another image
// (runtime.Mount.FromImage). It starts as a copy of the image's directory at the mount point. Images run as different
// users, so the files get a new owner when the user changes.

// userAttribute is the extended attribute of a data directory with the user id of the latest image that has used the
// directory. Containers can neither read nor change attributes of the class "trusted".
const userAttribute = "trusted.berth.user"

// changingUser is the value of userAttribute while the owner of the files is being changed. If the change is
// interrupted, the creation of the next container gives all files to the user of that container.
const changingUser = "changing"

// prepareDataDirs prepares the Source of each mount that has FromImage set for the user of the image.
func (r *Runtime) prepareDataDirs(ctx context.Context, spec runtime.Spec, layers []mount.Mount, user specs.User) error {
	for _, m := range spec.Mounts {
		if !m.FromImage || recordedUser(m.Source) == strconv.Itoa(int(user.UID)) {
			continue
		}
		if err := r.withReadOnlyMount(layers, func(root string) error { return r.prepareDataDir(ctx, root, spec.Code, m, user) }); err != nil {
			return fmt.Errorf("prepare data directory %s: %w", m.Target, err)
		}
	}
	return nil
}

// recordedUser returns the userAttribute of a directory; empty: the directory or the attribute is missing.
func recordedUser(dir string) string {
	value := make([]byte, 16)
	n, err := unix.Lgetxattr(dir, userAttribute, value)
	if err != nil {
		return ""
	}
	return string(value[:n])
}

// prepareDataDir creates m.Source if necessary, and gives the files there to the user of the image that is mounted at
// root.
//
// An image whose user is root may start its program as another user, as the images of databases do. Such an image has
// prepared the directory for that user. So if the image's user is root, a new directory keeps the owners from the image,
// and an existing directory is given to the owner of the image's directory.
func (r *Runtime) prepareDataDir(ctx context.Context, root, code string, m runtime.Mount, user specs.User) error {
	from, stat, inImage := findDir(root, m.Target)
	if _, err := os.Lstat(m.Source); errors.Is(err, fs.ErrNotExist) {
		if err := createDataDir(ctx, m.Source, from, code, inImage); err != nil {
			return fmt.Errorf("copy image files to volume: %w", err)
		}
	}

	owner := user
	if user.UID == 0 && inImage {
		owner = specs.User{UID: stat.Uid, GID: stat.Gid}
	}

	if user.UID != 0 || recordedUser(m.Source) != "" {
		if err := r.changeOwner(ctx, m.Source, owner); err != nil {
			return err
		}
	}
	return recordUser(m.Source, strconv.Itoa(int(user.UID)))
}

// recordUser sets the userAttribute of a directory. A full disk is no error: the container must start, so that its
// user can delete files.
func recordUser(dir, value string) error {
	if err := unix.Lsetxattr(dir, userAttribute, []byte(value), 0); err != nil && !errors.Is(err, unix.ENOSPC) {
		return fmt.Errorf("record directory owner: %w", err)
	}
	return nil
}

// changeOwner changes the owner of a directory and of all its files, and makes the directory writable for the owner. With
// very many files, ctx may end first. Then r.chowns keeps the progress for the next call.
func (r *Runtime) changeOwner(ctx context.Context, dir string, owner specs.User) error {
	stored, _ := r.chowns.LoadAndDelete(dir)
	chown, ok := stored.(*tenantfiles.Chown)
	if !ok || chown.UID != owner.UID || recordedUser(dir) != changingUser {
		chown = &tenantfiles.Chown{UID: owner.UID, GID: owner.GID}
	}
	if err := recordUser(dir, changingUser); err != nil {
		return err
	}

	parent, err := os.Open(filepath.Dir(dir))
	if err != nil {
		return err
	}
	defer parent.Close()

	if err := chown.Continue(ctx, parent, filepath.Base(dir)); err != nil {
		r.chowns.Store(dir, chown)
		return err
	}

	info, err := os.Lstat(dir) // containers can't replace dir by a link, because dir is their mount point
	if err != nil {
		return err
	}
	return os.Chmod(dir, info.Mode()|0o700)
}

// createDataDir creates dir as a copy of the image's directory from, or empty. The directory gets its final name when
// the copy is complete and on disk, so that a crash leaves no incomplete directory.
func createDataDir(ctx context.Context, dir, from, code string, inImage bool) error {
	work := dir + ".new"
	if err := removeTree(ctx, work); err != nil {
		return err
	}

	if inImage {
		err := continuity.CopyDir(work, from)
		if err == nil && code != "" {
			err = uncoverCode(ctx, work, code)
		}
		if err != nil {
			return errors.Join(err, removeTree(ctx, work))
		}
	} else if err := makeRootDir(work); err != nil {
		return err
	}

	if err := durablefile.SyncFilesystem(work); err != nil {
		return err
	}
	return os.Rename(work, dir)
}
