package containerd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/containerd/containerd/v2/core/mount"

	"berth/runtime"
)

// A container's "code" (runtime.Spec.Code) is a directory of files that the user uploaded. Other containers may be
// using the same directory, so it's never written to. Instead, it's the lower layer of an overlay whose upper layer is
// the data directory on the container's own disk. The container sees the merged files as its data directory.

// codeLabel is the container label that holds runtime.Spec.Code.
const codeLabel = "berth.dev/code"

// dataPath returns where mountData mounts a container's data directory.
func (r *Runtime) dataPath(id string) string {
	return filepath.Join(r.cfg.tempMountsDir(), "data-"+id)
}

// mountData mounts the data directory as an overlay on top of the container's code, if it has any. The caller must call
// unmount once runc has created the container, or if mountData fails.
func (r *Runtime) mountData(c *creation) (unmount func(), err error) {
	disk := r.diskPath(c.spec, c.ids)
	lower := c.spec.Code
	upper := filepath.Join(disk, runtime.DiskData)
	work := filepath.Join(disk, runtime.DiskDataWork)

	// There's nothing to merge without code, or without a data directory, which Create doesn't make for a container
	// that only inspects the disk.
	if lower == "" || !exists(upper) {
		return func() {}, nil
	}

	target := r.dataPath(c.spec.ID)
	unmount = func() { _ = removeMount(target) } // on failure, removeStaleMounts retries at the next startup
	if err := errors.Join(os.MkdirAll(target, 0o700), os.MkdirAll(work, 0o700)); err != nil {
		return unmount, err
	}

	if c.ids.isUsed() {
		// With a user namespace, the lower layer must be an ID-mapped mount of the code. That mount can be removed on
		// return, because the overlay makes its own read-only clone.
		lower = filepath.Join(r.cfg.tempMountsDir(), "code-"+c.spec.ID)
		defer removeMount(lower) //nolint:errcheck // removeStaleMounts tries again
		if err := r.mapDisk(c.spec.Code, lower, c.ids); err != nil {
			return unmount, err
		}
	}

	// Without redirect_dir, renaming an uploaded directory would fail. It's safe to enable, because a forged redirect
	// can only point to other files in the same upload. xino gives all files the same st_dev, as on a plain volume.
	err = mountOverlay(target, "lowerdir="+lower, "upperdir="+upper, "workdir="+work, "redirect_dir=on", "xino=auto")
	return unmount, err
}

// withDataDir calls read with a directory that holds the code merged with the disk's data directory, as a container
// would see them. read must not change the files.
func (r *Runtime) withDataDir(disk, code string, read func(dir string) error) error {
	upper := filepath.Join(disk, runtime.DiskData)
	if !exists(upper) { // no container has used the disk yet
		return read(code)
	}

	target, err := os.MkdirTemp(r.cfg.tempMountsDir(), "data-")
	if err != nil {
		return err
	}
	defer removeMount(target) //nolint:errcheck // removeStaleMounts tries again

	if err := mountOverlay(target, "lowerdir="+upper+":"+code, "redirect_dir=follow", "ro"); err != nil {
		return err
	}
	return read(target)
}

func mountOverlay(target string, options ...string) error {
	m := mount.Mount{
		Type:    "overlay",
		Source:  "overlay",
		Options: append(options, "index=off", "metacopy=off", "nosuid", "nodev"),
	}
	if err := m.Mount(target); err != nil {
		return fmt.Errorf("mount uploaded files: %w", err)
	}
	return nil
}

// uncoverCode deletes the files in data that would hide uploaded files in code. data must be a new data directory that
// was just copied from the image.
func uncoverCode(ctx context.Context, data, code string) error {
	entries, err := os.ReadDir(data)
	if err != nil {
		return err
	}

	for _, entry := range entries {
		fromImage := filepath.Join(data, entry.Name())
		uploaded := filepath.Join(code, entry.Name())
		info, err := os.Lstat(uploaded)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}

		// The overlay merges directories, so only their contents can hide anything. What's deleted is just a fresh
		// copy from the image, not user data.
		if info.IsDir() && entry.IsDir() {
			err = uncoverCode(ctx, fromImage, uploaded)
		} else {
			err = removeTree(ctx, fromImage)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
