package imagestore

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/snapshots"
	"golang.org/x/sys/unix"

	"berth/internal/message"
	"berth/internal/words"
	"berth/runtime"
	"berth/runtime/containerd/connection"
)

const (
	mib               = 1 << 20
	defaultMaxImport  = 64 << 30 // default for Policy.MaxImport, in bytes
	maxKeepFree       = 4 << 30  // upper bound on the result of keepFree, in bytes
	freeInodesDivisor = 20       // a twentieth of the inodes must stay free
	maxFiles          = 5e6      // per unpacked image
	diskCheckInterval = 100 * time.Millisecond
)

// diskSpace limits how much of containerd's disks an import or pull may use. A layer's unpacked size isn't known in
// advance, and containerd doesn't limit it, so diskSpace keeps checking the free space until all layers are unpacked.
type diskSpace struct {
	max         int64 // size limit in bytes: Policy.MaxImport, or what's left of a quota
	errMax      error // the error for exceeding max, or nil for the default one about Policy.MaxImport
	archiveLeft int64 // bytes that the rest of an imported archive may still use; starts at Policy.MaxImport
	disks       []disk
	statfs      func(path string, stat *unix.Statfs_t) error

	// unpacked returns the size and file count of the layers that this import or pull has unpacked. Containers and
	// other pulls share the disks, so a drop in free space isn't necessarily this image's fault. The call is slow, so
	// it's only made once the drop in free space or inodes exceeds the limit for one image. If unpacked is nil, the
	// whole drop counts against the image.
	unpacked func() snapshots.Usage
}

// disk is a filesystem on which containerd stores images. Sizes are in bytes.
type disk struct {
	path          string
	size          int64
	freeAtStart   int64
	keepFree      int64  // space that must stay free
	allInodes     uint64 // zero if the filesystem doesn't limit inodes
	inodesAtStart uint64 // inodes that were free at the start
	keepInodes    uint64 // inodes that must stay free
}

// newDiskSpace returns the limits for an import or pull that starts now. ctx must carry the containerd lease under
// which the layers will be unpacked. It fails if a disk is already too full.
func (s *Store) newDiskSpace(ctx context.Context) (*diskSpace, error) {
	space, err := s.measureDisks(ctx)
	if err != nil {
		return nil, err
	}
	return space, space.check(0)
}

// measureDisks is like newDiskSpace, but accepts a disk that's too full.
func (s *Store) measureDisks(ctx context.Context) (*diskSpace, error) {
	roots, err := s.imageRoots(ctx)
	if err != nil {
		return nil, err
	}

	space := &diskSpace{
		max:         s.policy.Load().MaxImport,
		archiveLeft: s.policy.Load().MaxImport,
		statfs:      s.Statfs,
		unpacked: func() snapshots.Usage {
			return s.unpackedBy(ctx, time.Time{})
		},
	}

	for _, path := range roots {
		var stat unix.Statfs_t
		if err := space.statfs(path, &stat); err != nil {
			return nil, fmt.Errorf("check free space on %s: %w", path, err)
		}

		// Like the agent, leave out the blocks that the filesystem reserves.
		size := diskUse(&stat).Total
		space.disks = append(space.disks, disk{
			path:          path,
			size:          size,
			freeAtStart:   freeBytes(&stat),
			keepFree:      keepFree(size),
			allInodes:     stat.Files,
			inodesAtStart: stat.Ffree,
			keepInodes:    stat.Files / freeInodesDivisor,
		})
	}
	return space, nil
}

// keepFree returns how many bytes images must leave free on a disk of the given size. The result lies between two
// thresholds of free space that the node's agent acts on:
//   - The lower one is 2 GiB (on a small disk, 10 percent). Below it, the agent may refuse or freeze containers, so a
//     pull must stop sooner.
//   - The upper one is 15 percent. The agent usually removes unused images only below it, so a pull must be allowed to
//     get that far.
func keepFree(size int64) int64 { return min(maxKeepFree, size/8) }

// unpackedBy returns the total size and file count of the layers that were unpacked under ctx's lease since the given
// time. If it can't tell, it returns a result that exceeds every limit.
func (s *Store) unpackedBy(ctx context.Context, since time.Time) snapshots.Usage {
	unknown := snapshots.Usage{Size: math.MaxInt64, Inodes: math.MaxInt64}
	lease, hasLease := leases.FromContext(ctx)
	if !hasLease {
		return unknown
	}

	resources, err := s.client.LeasesService().ListResources(ctx, leases.Lease{ID: lease})
	if err != nil {
		return unknown
	}

	service := s.client.SnapshotService(Snapshotter)
	var sum snapshots.Usage
	for _, resource := range resources {
		if resource.Type != "snapshots/"+Snapshotter {
			continue
		}

		usage, err := usageSince(ctx, service, resource.ID, since)
		if connection.IsNotFound(err) {
			continue // the layer was committed under another name
		}
		if err != nil {
			return unknown
		}
		sum.Add(usage)
	}
	return sum
}

// usageSince returns a snapshot's size, or zero if the snapshot was created before since.
func usageSince(
	ctx context.Context, service snapshots.Snapshotter, key string, since time.Time,
) (snapshots.Usage, error) {
	info, err := service.Stat(ctx, key)
	if err != nil || info.Created.Before(since) {
		return snapshots.Usage{}, err
	}
	return service.Usage(ctx, key)
}

// imageRoots returns the directories in which containerd stores content and snapshots.
func (s *Store) imageRoots(ctx context.Context) ([]string, error) {
	return s.pluginRoots(ctx, "type==io.containerd.content.v1", snapshotterPlugin)
}

// pluginRoots returns the root directories of the containerd plugins that match any of the filters.
func (s *Store) pluginRoots(ctx context.Context, filters ...string) ([]string, error) {
	response, err := s.client.IntrospectionService().Plugins(ctx, filters...)
	if err != nil {
		return nil, s.client.WrapError(err, "get containerd image directories")
	}

	var roots []string
	for _, plugin := range response.Plugins {
		if root := plugin.Exports["root"]; root != "" {
			roots = append(roots, root)
		}
	}
	return roots, nil
}

// ImageDisk implements runtime.Puller. If containerd stores images on several disks, it reports the fullest.
func (s *Store) ImageDisk(ctx context.Context) (runtime.DiskUse, error) {
	roots, err := s.imageRoots(ctx)
	if err != nil {
		return runtime.DiskUse{}, err
	}

	var fullest runtime.DiskUse
	for _, root := range roots {
		var stat unix.Statfs_t
		if err := s.Statfs(root, &stat); err != nil {
			return runtime.DiskUse{}, fmt.Errorf("read disk usage for %s: %w", root, err)
		}

		use := diskUse(&stat)
		if fullest.Total == 0 || usedFraction(use) > usedFraction(fullest) {
			fullest = use
		}
	}
	return fullest, nil
}

func usedFraction(use runtime.DiskUse) float64 {
	return float64(use.Used) / float64(max(use.Total, 1))
}

// diskUse returns a filesystem's used and total bytes. Many small files can fill a disk too, so if inodes are running
// out faster than bytes, it raises Used until Used/Total equals the fraction of inodes in use.
func diskUse(stat *unix.Statfs_t) runtime.DiskUse {
	used := int64(stat.Blocks-stat.Bfree) * stat.Bsize
	use := runtime.DiskUse{Used: used, Total: used + freeBytes(stat)}
	if stat.Files > 0 {
		inodeFraction := float64(stat.Files-stat.Ffree) / float64(stat.Files)
		use.Used = max(use.Used, int64(inodeFraction*float64(use.Total)))
	}
	return use
}

func freeBytes(stat *unix.Statfs_t) int64 { return int64(stat.Bavail) * stat.Bsize }

// reserve counts a file in the archive against the limit. Call it before reading the file.
func (m *diskSpace) reserve(size int64) error {
	if size > m.archiveLeft {
		return m.newLimitError("archive")
	}
	m.archiveLeft -= size
	return m.check(size)
}

// check returns an error if a disk doesn't have space for the incoming bytes, or if the unpacked layers exceed a limit.
// Pass 0 to check only the current usage, or a negative number for bytes that are about to be freed.
func (m *diskSpace) check(incoming int64) error {
	for _, disk := range m.disks {
		var stat unix.Statfs_t
		if err := m.statfs(disk.path, &stat); err != nil {
			return fmt.Errorf("check free space on %s: %w", disk.path, err)
		}

		free := freeBytes(&stat)
		if free-incoming < disk.keepFree {
			// If a tenth of the disk was available to the image, it's the image that's too large.
			cause := runtime.ErrNoSpace
			if total := int64(stat.Blocks) * stat.Bsize; disk.freeAtStart-disk.keepFree > total/10 {
				cause = runtime.ErrTooLarge
			}
			return message.Errorf("%w: %s has %s free (minimum %s)",
				cause, disk.path, words.Bytes(free), words.Bytes(disk.keepFree)).
				Advise("Free up disk space (see `berth df`), or remove images: `berth image rm IMAGE`")
		}
		if stat.Ffree < disk.keepInodes {
			return message.Errorf("%w: %s has %d of %d inodes free (minimum %d)",
				runtime.ErrNoSpace, disk.path, stat.Ffree, stat.Files, disk.keepInodes).
				Advise("Delete unneeded files, or remove images with many files")
		}

		newBytes := disk.freeAtStart - free
		newFiles := int64(disk.inodesAtStart) - int64(stat.Ffree)
		if err := m.checkUnpacked(newBytes, newFiles); err != nil {
			return err
		}
	}
	return nil
}

// checkUnpacked returns an error if the unpacked layers exceed a limit. bytes and files are the drop in a disk's free
// space and free inodes since the import or pull started.
func (m *diskSpace) checkUnpacked(bytes, files int64) error {
	if bytes <= m.max && files <= maxFiles {
		return nil
	}

	// The drop exceeds a limit, but others share the disk, so measure how much this image itself uses.
	used := snapshots.Usage{Size: bytes, Inodes: files}
	if m.unpacked != nil {
		used = m.unpacked()
	}

	switch {
	case used.Size > m.max:
		return m.newLimitError("unpacked image")
	case used.Inodes > maxFiles:
		return fmt.Errorf("%w: image has too many files (max %d)", runtime.ErrInvalid, int64(maxFiles))
	}
	return nil
}

// newLimitError returns the error for exceeding max. what names the thing that's too large.
func (m *diskSpace) newLimitError(what string) error {
	if m.errMax != nil {
		return m.errMax
	}
	return fmt.Errorf("%w: %s exceeds the import size limit (%s)", runtime.ErrInvalid, what, words.Bytes(m.max))
}

// watch runs check periodically, and returns a context that's canceled when a check fails. The context's cause is the
// error from check. The caller must call stop.
func (m *diskSpace) watch(ctx context.Context) (watched context.Context, stop func()) {
	watched, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		ticks := time.Tick(diskCheckInterval)
		for {
			select {
			case <-watched.Done():
				return
			case <-ticks:
				if err := m.check(0); err != nil {
					cancel(err)
				}
			}
		}
	})

	return watched, func() {
		cancel(nil)
		watching.Wait()
	}
}
