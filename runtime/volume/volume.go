// Package volume manages container disks. A volume has a fixed size and holds everything a container writes: root
// filesystem changes, the data directory and results (see runtime.DiskRoot). Each volume is an ext4 image file mounted
// through a loop device. Project quotas would be cheaper, but not every kernel and filesystem supports them.
//
// Space: Unless Config.Thin is set, a mounted volume's full size is reserved on the host's disk. Unmount and
// RemountReadOnly free the unused part, leaving a sparse image.
//
// Unmounting: Unmount is lazy, like umount -l. The filesystem stays active until all open files are closed, and a Mount
// in the meantime reuses the loop device. Unmount waits up to 2 seconds for the files to be closed. A volume that's
// still busy keeps its reserved space until FreeReleased finds it unused.
//
// Crashes: A new image has a temporary name until it's complete. The kernel detaches loop devices after their last use,
// so a killed process doesn't leak them. Volumes stay mounted, and the next process finds them in the mount table.
//
// Transfers: Send and Receive copy an image to another node, where it's called a "part" until it's complete. Received
// images are untrusted. foreign.go checks the filesystem before the kernel sees it. On every mount, layout.go checks
// the files that root processes will access.
//
// Mount namespaces: containerd must share this process's mount namespace, so neither systemd unit can use options like
// PrivateTmp or ProtectSystem. Otherwise containerd sees empty mount points, and containers won't start.
package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"berth/internal/disktally"
	"berth/internal/durablefile"
	"berth/internal/keylock"
	"berth/runtime"
	"berth/runtime/volume/live"
)

const (
	minSizeMiB        = 8
	maxIDLength       = 64
	defaultReserveMiB = 64
	imageSuffix       = ".img"
	partSuffix        = ".part" // marks an image that's still being received
	unfinishedPrefix  = ".new-" // marks the directory in which a new volume is being built
	mebibyte          = 1 << 20
	sectorSize        = 512 // unit of unix.Stat_t.Blocks

	// These are the subdirectories of Config.Dir.
	imagesDir = "images"
	mountsDir = "mounts"
	busyDir   = "busy" // created when it's first needed
)

// Config configures Volumes. Only Dir is required.
type Config struct {
	// Dir holds all of this node's volumes. Only one process may use it at a time. New creates
	// the directory if it doesn't exist.
	Dir string
	// ReserveMiB is the disk space that Mount must leave free. If less would remain, Mount returns
	// ErrNoSpace. The default is 64 MiB. Limiting the total size of all volumes is up to the
	// scheduler.
	ReserveMiB int64
	// HostReserveMiB is the disk space that the operator sets aside for the host. Backups never use it for their
	// temporary copies.
	HostReserveMiB int64
	// Thin mounts volumes without reserving their disk space, for nodes that offer more storage
	// than they have. Writes to a volume then fail when the disk is full.
	Thin bool
	// Log receives messages for operators. If Log is nil, the messages are discarded.
	Log *slog.Logger
}

// Volumes implements runtime.Volumes with ext4 images on loop devices. It requires root.
type Volumes struct {
	dir            string        // absolute and with symlinks resolved, as in the mount table
	images         *os.Root      // contains <id>.img, <id>.part, and .new-<id>/ while a volume is being created
	mounts         *os.Root      // contains the mount points <id>/
	reserveMiB     int64         // see Config.ReserveMiB
	hostReserveMiB int64         // see Config.HostReserveMiB
	thin           bool          // see Config.Thin
	inUseTimeout   time.Duration // defaultInUseTimeout, except in tests
	log            *slog.Logger
	locks          keylock.Locks   // keyed by volume ID, or by file name for a part
	occupied       disktally.Tally // disk space used by the images
	live           *live.Copier    // sends volumes that are mounted

	// sends maps a volume's ID to the *context.CancelCauseFunc of its Send in progress.
	sends sync.Map
	// listed maps a volume's ID to the *chunks.List of its part. ListReceived saves the list here, so that the next
	// Receive doesn't have to read the part again.
	listed sync.Map
}

var _ runtime.Volumes = (*Volumes)(nil)

var validID = regexp.MustCompile(fmt.Sprintf("^[a-zA-Z0-9-]{1,%d}$", maxIDLength))

// New opens the volumes in cfg.Dir, without mounting any. It cleans up after an earlier process
// that was killed while creating or removing a volume.
func New(cfg Config) (*Volumes, error) {
	if cfg.Dir == "" {
		return nil, errors.New("volumes: Dir must be set")
	}

	v := &Volumes{
		reserveMiB:     cmp.Or(cfg.ReserveMiB, defaultReserveMiB),
		hostReserveMiB: cfg.HostReserveMiB,
		thin:           cfg.Thin,
		inUseTimeout:   defaultInUseTimeout,
		log:            cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)),
	}
	v.live = live.New(v.log)

	if err := v.openDirs(cfg.Dir); err != nil {
		return nil, fmt.Errorf("volumes in %s: %w", cfg.Dir, err)
	}

	cleanErr := v.removeLeftovers()
	// The previous process may have been killed between renaming an image and syncing the directory.
	syncErr := durablefile.SyncDir(v.images.Name())
	if err := errors.Join(cleanErr, syncErr); err != nil {
		return nil, errors.Join(fmt.Errorf("volumes in %s: %w", cfg.Dir, err), v.Close())
	}

	// Register the existing images, so that OccupiedMiB measures them.
	for _, image := range imagesIn(v.dir) {
		v.occupied.Changed(image)
	}
	return v, nil
}

// Close closes the open directories. Mounted volumes stay mounted.
func (v *Volumes) Close() error {
	return errors.Join(v.images.Close(), v.mounts.Close())
}

func (v *Volumes) openDirs(dir string) error {
	for _, sub := range []string{imagesDir, mountsDir} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o700); err != nil {
			return err
		}
	}

	absolute, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	v.dir, err = filepath.EvalSymlinks(absolute)
	if err != nil {
		return err
	}

	v.images, err = os.OpenRoot(filepath.Join(v.dir, imagesDir))
	if err != nil {
		return err
	}
	v.mounts, err = os.OpenRoot(filepath.Join(v.dir, mountsDir))
	if err != nil {
		return errors.Join(err, v.images.Close())
	}
	return nil
}

// removeLeftovers deletes images whose creation was interrupted, and empty mount points that have no image. Neither
// holds user data, because an image can't be mounted until it's complete.
func (v *Volumes) removeLeftovers() error {
	images, err := fs.ReadDir(v.images.FS(), ".")
	if err != nil {
		return err
	}

	for _, entry := range images {
		if !strings.HasPrefix(entry.Name(), unfinishedPrefix) {
			continue
		}
		if err := v.images.RemoveAll(entry.Name()); err != nil {
			return err
		}
		v.log.Info("deleted incomplete volume", "volume", strings.TrimPrefix(entry.Name(), unfinishedPrefix))
	}

	mounts, err := fs.ReadDir(v.mounts.FS(), ".")
	if err != nil {
		return err
	}

	for _, entry := range mounts {
		_, err := v.images.Lstat(entry.Name() + imageSuffix)
		orphaned := errors.Is(err, fs.ErrNotExist)
		if !orphaned || !entry.IsDir() {
			continue
		}

		// Remove fails if the directory contains files or is still mounted, so it can't delete anyone's data.
		if err := v.mounts.Remove(entry.Name()); err != nil {
			v.log.Warn("failed to remove orphaned mount point; check its contents and delete it manually",
				"path", v.mountPath(entry.Name()), "error", err)
		}
	}
	return nil
}

// mountPath returns the directory at which a volume is mounted.
func (v *Volumes) mountPath(id string) string { return filepath.Join(v.dir, mountsDir, id) }

func (v *Volumes) imagePath(name string) string { return filepath.Join(v.images.Name(), name) }

// withVolume validates id, and calls work while holding the volume's lock.
func (v *Volumes) withVolume(ctx context.Context, id string, work func() error) error {
	return v.withLock(ctx, id, id, work)
}

// withPart is like withVolume, but locks the volume's part. That's a separate lock, so that Unmount never has to wait
// for a transfer.
func (v *Volumes) withPart(ctx context.Context, id string, work func() error) error {
	return v.withLock(ctx, id, id+partSuffix, work)
}

// withLock validates id, and calls work while holding the lock named key.
func (v *Volumes) withLock(ctx context.Context, id, key string, work func() error) error {
	if !validID.MatchString(id) {
		return fmt.Errorf("volume ID %q must contain only letters, digits and hyphens (max %d characters): %w",
			id, maxIDLength, runtime.ErrInvalid)
	}

	unlock, err := v.locks.Lock(ctx, key)
	if err != nil {
		return err
	}
	defer unlock()

	// work may change how much disk space the image and the part use, so have OccupiedMiB measure them again.
	imageDone := v.occupied.Changing(v.imagePath(id + imageSuffix))
	defer imageDone()
	partDone := v.occupied.Changing(v.imagePath(id + partSuffix))
	defer partDone()

	if err := work(); err != nil {
		return fmt.Errorf("volume %s: %w", id, err)
	}
	return nil
}
