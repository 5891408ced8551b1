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

// A data directory (runtime.Mount.FromImage) is a directory on a container's disk that survives a change of image. It
// starts as a copy of the image's directory at the mount point. Images run as different users, so its files are chowned
// whenever the user changes.

// userAttribute is the extended attribute that records which UID the last image to use a data directory ran as.
// Containers can't read or change attributes in the "trusted" namespace.
const userAttribute = "trusted.berth.user"

// changingUser is the value of userAttribute while the files are being chowned. It matches no user, so if the change is
// interrupted, the next Create chowns all files to its own container's user.
const changingUser = "changing"

// prepareDataDirs prepares each of the container's data directories for the image's user.
func (r *Runtime) prepareDataDirs(ctx context.Context, spec runtime.Spec, layers []mount.Mount, user specs.User) error {
	for _, m := range spec.Mounts {
		if !m.FromImage || recordedUser(m.Source) == strconv.Itoa(int(user.UID)) {
			continue
		}

		err := r.withReadOnlyMount(layers, func(root string) error {
			return r.prepareDataDir(ctx, root, spec.Code, m, user)
		})
		if err != nil {
			return fmt.Errorf("prepare data directory %s: %w", m.Target, err)
		}
	}
	return nil
}

// recordedUser returns a directory's userAttribute, or "" if the directory or the attribute is missing.
func recordedUser(dir string) string {
	value := make([]byte, 16)
	n, err := unix.Lgetxattr(dir, userAttribute, value)
	if err != nil {
		return ""
	}
	return string(value[:n])
}

// prepareDataDir creates m.Source if necessary, and chowns its files to the image's user. root is where the image is
// mounted, and code is the directory of uploaded files (runtime.Spec.Code), if there is one.
//
// An image that runs as root may switch to another user later, as database images do, and will have prepared the
// directory for that user. So if the image's user is root, a new directory keeps the ownership that it has in the
// image, and an existing one is chowned to whoever owns the image's directory.
func (r *Runtime) prepareDataDir(ctx context.Context, root, code string, m runtime.Mount, user specs.User) error {
	imageDir, stat, inImage := findDir(root, m.Target)
	if _, err := os.Lstat(m.Source); errors.Is(err, fs.ErrNotExist) {
		if err := createDataDir(ctx, m.Source, imageDir, code, inImage); err != nil {
			return fmt.Errorf("copy image files to volume: %w", err)
		}
	}

	owner := user
	if user.UID == 0 && inImage {
		owner = specs.User{UID: stat.Uid, GID: stat.Gid}
	}

	keepImageOwnership := user.UID == 0 && recordedUser(m.Source) == "" // a new directory has no recorded user
	if !keepImageOwnership {
		if err := r.changeOwner(ctx, m.Source, owner); err != nil {
			return err
		}
	}
	return recordUser(m.Source, strconv.Itoa(int(user.UID)))
}

// recordUser sets a directory's userAttribute. A full disk isn't an error, because the container has to start before
// its user can delete any files.
func recordUser(dir, value string) error {
	err := unix.Lsetxattr(dir, userAttribute, []byte(value), 0)
	if err != nil && !errors.Is(err, unix.ENOSPC) {
		return fmt.Errorf("record directory owner: %w", err)
	}
	return nil
}

// changeOwner recursively chowns a directory, and makes it writable by its owner. With very many files, ctx may expire
// first. The progress is then saved in r.chowns, and the next call resumes from there.
func (r *Runtime) changeOwner(ctx context.Context, dir string, owner specs.User) error {
	stored, _ := r.chowns.LoadAndDelete(dir)
	chown, ok := stored.(*tenantfiles.Chown)
	canResume := ok && chown.UID == owner.UID && recordedUser(dir) == changingUser
	if !canResume {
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

	info, err := os.Lstat(dir) // containers can't replace dir with a symlink, because it's their mount point
	if err != nil {
		return err
	}
	return os.Chmod(dir, info.Mode()|0o700)
}

// createDataDir creates dir. If inImage is true, dir is a copy of imageDir, minus any files that would hide uploaded
// ones in code. Otherwise dir is empty. The directory is built under a temporary name and renamed once it's synced, so
// a crash can't leave it incomplete.
func createDataDir(ctx context.Context, dir, imageDir, code string, inImage bool) error {
	work := dir + ".new"
	if err := removeTree(ctx, work); err != nil {
		return err
	}

	if inImage {
		err := continuity.CopyDir(work, imageDir)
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
