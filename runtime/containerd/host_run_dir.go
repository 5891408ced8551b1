package containerd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// These private directories under RunDir hold Container Device Interface (CDI) specs, the pipes of exec processes,
// ID-mapped mounts of containers' disks, and the files that list each container's CPU cores.
func (c Config) cdiDir() string   { return filepath.Join(c.RunDir, "cdi") }
func (c Config) execDir() string  { return filepath.Join(c.RunDir, "exec") }
func (c Config) disksDir() string { return filepath.Join(c.RunDir, "disks") }
func (c Config) coresDir() string { return filepath.Join(c.RunDir, "cores") }

// tempMountsDir returns the directory for mounts that exist only while berthd reads an image or creates a container.
func (c Config) tempMountsDir() string { return filepath.Join(c.RunDir, "images") }

// removeStaleMounts removes the temporary mounts that a killed berthd left behind, which would keep a container's disk
// busy.
func (c Config) removeStaleMounts() error {
	// Start with the temporary mounts of users' ~/.cache directories. They have nested mounts whose paths containers
	// control, so it isn't safe to unmount those by path. Detaching the cache's own mount removes them too.
	caches, _ := filepath.Glob(filepath.Join(c.tempMountsDir(), "cache-*"))
	for _, dir := range caches {
		if err := removeMount(dir); err != nil {
			return err
		}
	}

	if err := unmountBelow(c.tempMountsDir()); err != nil {
		return err
	}

	stale, err := filepath.Glob(filepath.Join(c.tempMountsDir(), "*"))
	for _, dir := range stale {
		err = errors.Join(err, os.Remove(dir))
	}
	return err
}

// ClearRunDirs removes the mounts and files that a Runtime keeps for its containers under Config.RunDir. It must not be
// called while a Runtime is using the directory.
func ClearRunDirs(runDir string) error {
	cfg := Config{RunDir: runDir}
	var errs []error
	for _, dir := range []string{cfg.tempMountsDir(), cfg.disksDir()} {
		entries, err := os.ReadDir(dir)
		errs = append(errs, ignoreNotExist(err))
		for _, entry := range entries {
			errs = append(errs, removeMount(filepath.Join(dir, entry.Name())))
		}
	}
	for _, dir := range []string{cfg.coresDir(), cfg.execDir(), cfg.cdiDir()} {
		errs = append(errs, os.RemoveAll(dir))
	}
	return errors.Join(errs...)
}

// removeMount unmounts a directory and deletes the empty directory. A missing mount or directory is not an error.
func removeMount(path string) error {
	err := unix.Unmount(path, unix.UMOUNT_NOFOLLOW|unix.MNT_DETACH)
	if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("unmount %s: %w", path, err)
	}

	// Don't use RemoveAll, which would delete the mounted files if they were still there.
	if err := unix.Rmdir(path); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("remove %s: %w", path, err)
	}
	return nil
}

// unmountBelow unmounts everything at or under dir, in reverse order of mounting.
func unmountBelow(dir string) error {
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	if err != nil {
		return err
	}

	var failures []error
	for _, mount := range slices.Backward(mounts) {
		err := unix.Unmount(mount.Mountpoint, unix.UMOUNT_NOFOLLOW)
		if err != nil && !errors.Is(err, unix.EINVAL) {
			failures = append(failures, fmt.Errorf("unmount %s: %w", mount.Mountpoint, err))
		}
	}
	return errors.Join(failures...)
}
