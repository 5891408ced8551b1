package imagestore

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
	"berth/runtime/containerd/connection"
)

// Labels on the snapshot that holds a layer's unpacked files. CheckImage uses them to find layers that were damaged on
// disk. The checksums detect accidents rather than attacks, since only root can change a layer.
const (
	labelDirectory   = "berth.dev/directory"    // the N in the snapshotter's snapshots/N/fs
	labelListingSum  = "berth.dev/listing-sum"  // covers file names, modes, sizes and modification times
	labelContentsSum = "berth.dev/contents-sum" // covers file names, modes, sizes and contents
)

// durableSnapshotter commits a layer only after its files are on disk, and records their checksums.
type durableSnapshotter struct {
	snapshots.Snapshotter
	images *Store
}

func (s *Store) snapshotter() durableSnapshotter {
	return durableSnapshotter{Snapshotter: s.client.SnapshotService(Snapshotter), images: s}
}

// Prepare implements snapshots.Snapshotter. It retries once if the snapshot's directory already exists. A power failure
// can leave behind a directory with the next snapshot's number, and containerd removes that directory only after
// failing to create the snapshot.
func (s durableSnapshotter) Prepare(
	ctx context.Context, key, parent string, options ...snapshots.Opt,
) ([]mount.Mount, error) {
	mounts, err := s.Snapshotter.Prepare(ctx, key, parent, options...)
	if err != nil && strings.Contains(err.Error(), unix.EEXIST.Error()) {
		return s.Snapshotter.Prepare(ctx, key, parent, options...)
	}
	return mounts, err
}

// Commit implements snapshots.Snapshotter.
func (s durableSnapshotter) Commit(ctx context.Context, name, key string, options ...snapshots.Opt) error {
	mounts, err := s.Mounts(ctx, key)
	if err != nil {
		return err
	}

	dir := writableDir(mounts[0])
	labels, err := syncAndSum(ctx, dir)
	if err != nil {
		return err
	}
	labels[labelDirectory] = filepath.Base(filepath.Dir(dir)) // dir ends in snapshots/N/fs

	options = append(slices.Clone(options), snapshots.WithLabels(labels))
	if err := s.Snapshotter.Commit(ctx, name, key, options...); err != nil {
		return err
	}

	s.images.verifiedSnapshots.add(name, s.images.Now())
	return nil
}

// setLabels sets labels on a snapshot, and leaves its other labels alone. It ignores a snapshot that no longer exists.
func (s durableSnapshotter) setLabels(ctx context.Context, key string, labels map[string]string) error {
	var fields []string
	for name := range labels {
		fields = append(fields, "labels."+name)
	}
	_, err := s.Update(ctx, snapshots.Info{Name: key, Labels: labels}, fields...)
	return connection.IgnoreNotFound(err)
}

// writableDir returns the directory that holds an active snapshot's own files.
func writableDir(m mount.Mount) string {
	for _, option := range m.Options {
		if dir, ok := strings.CutPrefix(option, "upperdir="); ok {
			return dir
		}
	}
	return m.Source // a snapshot without a parent is a bind mount
}

// syncAndSum makes a newly unpacked layer durable, and returns its checksum labels.
func syncAndSum(ctx context.Context, dir string) (map[string]string, error) {
	synced := make(chan error, 1)
	go func() { synced <- durablefile.SyncFilesystem(dir) }()
	sums, err := sumLayer(ctx, dir, listingAndContents)
	return sums, errors.Join(err, <-synced)
}

// Values for sumLayer's readContents parameter.
const (
	listingOnly        = false
	listingAndContents = true
)

// sumLayer returns the checksum labels for the layer in dir. labelContentsSum is only valid if readContents is set.
//
// The files are untrusted, but they never change during the walk. So reading them is safe, as long as sumLayer doesn't
// follow symlinks and opens only regular files.
func sumLayer(ctx context.Context, dir string, readContents bool) (map[string]string, error) {
	listing := crc32.NewIEEE()
	contents := crc32.NewIEEE()
	both := io.MultiWriter(listing, contents)
	buffer := make([]byte, maxWrite)

	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}

		fmt.Fprintf(both, "%s\x00%d\x00", path[len(dir):], info.Mode())
		switch info.Mode().Type() {
		case fs.ModeSymlink:
			target, err := os.Readlink(path)
			fmt.Fprintf(both, "%s\x00", target)
			return err
		case 0: // regular file
			fmt.Fprintln(both, info.Size())
			fmt.Fprintln(listing, info.ModTime().Unix())
			if readContents {
				return copyFile(contents, path, buffer)
			}
		}
		return nil
	})

	return map[string]string{
		labelListingSum:  fmt.Sprint(listing.Sum32()),
		labelContentsSum: fmt.Sprint(contents.Sum32()),
	}, err
}

func copyFile(to io.Writer, path string, buffer []byte) error {
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NOATIME, 0)
	if err != nil {
		return err
	}
	defer file.Close()

	// Hide the file's WriteTo method, which would allocate its own buffer.
	_, err = io.CopyBuffer(to, struct{ io.Reader }{file}, buffer)
	return err
}
