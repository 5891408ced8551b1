// Package code unpacks a job's upload once per node, and shares the files between jobs as the read-only lower layer of
// their data directories.
//
// An upload is a tar archive of the user's code, and a tree is an unpacked copy of it. The Store caches trees, and
// calls the directory of each one an item. A job's own volume, its Disk, keeps a copy of the archive, so that the tree
// can be rebuilt on any node. See DESIGN.md.
package code

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"berth/runtime"
)

var (
	// ErrUnshareable means that an archive is too large, is damaged, or has entries that the CLI doesn't produce.
	ErrUnshareable = errors.New("unsupported archive")
	// ErrNoRoom means that the store or the node's disk is full.
	ErrNoRoom = errors.New("not enough disk space on the node")
)

// Disk is a mounted volume that the caller has locked.
type Disk struct{ ID, Dir string }

func (d Disk) archivePath() string { return filepath.Join(d.Dir, runtime.DiskUpload) }

// Upload is a job's code.
type Upload struct {
	ID      string
	Archive *os.File // at its start
	Job     string   // the same for all tasks of an array
	// Owner is the user who will own the unpacked files.
	Owner    runtime.User
	MaxBytes int64 // limit on the total size of the unpacked files
}

// Add stores an upload's archive on a disk that has no data directory yet, and returns the directory with the
// unpacked files. The directory doesn't change while the disk is locked. After an error, the disk has no archive.
// Syncing disk.Dir makes the archive durable.
func (s *Store) Add(ctx context.Context, disk Disk, u Upload) (dir string, err error) {
	if err := os.RemoveAll(disk.archivePath()); err != nil {
		return "", err
	}
	if !supportsLayers(s.cfg.Dir) {
		return "", fmt.Errorf("%w on this filesystem", ErrUnshareable)
	}

	stored, err := os.OpenFile(disk.archivePath()+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return "", err
	}
	defer os.Remove(stored.Name()) //nolint:errcheck // nothing to remove after the rename
	defer stored.Close()

	// Copy the archive to the disk while it's being unpacked.
	copied := make(chan error, 1)
	go func() {
		_, err := io.Copy(stored, u.Archive)
		copied <- errors.Join(err, stored.Sync())
	}()

	uploader, _, _ := strings.Cut(u.ID, "-") // an upload's ID starts with that of its uploader
	t, checkOutErr := s.checkOut(ctx, u.Archive, request{
		disk:     disk.ID,
		uploader: uploader,
		job:      u.Job,
		stamp:    stamp{owner: u.Owner},
		maxBytes: min(u.MaxBytes, maxTreeBytes),
	})
	copyErr := <-copied
	if err := errors.Join(checkOutErr, copyErr); err != nil {
		return "", err
	}

	// Give the archive the tree's owner and modification time, so that Open can rebuild the same tree on any node.
	if err := t.stamp.apply(stored.Name()); err != nil {
		return "", err
	}

	s.requestSpare(t, uploader, u.Archive.Name())
	return t.dir, os.Rename(stored.Name(), disk.archivePath())
}

// Open returns a directory with the unpacked files of the archive that's already on a disk, or "" if the disk has no
// archive. The disk may have come from another node. The files keep their modification time, and their owner too if
// owner is nil.
func (s *Store) Open(ctx context.Context, disk Disk, owner *runtime.User) (dir string, err error) {
	archive, err := os.Open(disk.archivePath())
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer archive.Close()

	info, err := archive.Stat()
	if err != nil {
		return "", err
	}

	stat := info.Sys().(*syscall.Stat_t)
	want := stamp{
		owner:   runtime.User{UID: stat.Uid, GID: stat.Gid},
		modTime: info.ModTime().UnixNano(),
	}
	if owner != nil && *owner != want.owner {
		want.owner = *owner
		if err := want.apply(archive.Name()); err != nil {
			return "", err
		}
	}

	t, err := s.checkOut(ctx, archive, request{disk: disk.ID, stamp: want, maxBytes: maxTreeBytes})
	if err != nil {
		return "", err
	}
	return t.dir, nil
}

// request describes the tree that a disk needs.
type request struct {
	disk string
	// uploader is set for a new job. It's empty for a restarted job, whose disk has used these files before. The tree
	// must then have exactly the given stamp.
	uploader string
	job      string
	stamp    stamp // the files' owner and modification time
	maxBytes int64
}

// isNewJob reports whether the disk is getting these files for the first time.
func (r request) isNewJob() bool { return r.uploader != "" }

// checkOut returns a tree with an archive's files. It uses a tree that already has them if it can. Otherwise it updates
// the uploader's most similar idle tree, or unpacks a new one.
func (s *Store) checkOut(ctx context.Context, file *os.File, r request) (*tree, error) {
	a, err := scan(file)
	if err != nil {
		return nil, err
	}

	unlock, err := s.lock(ctx, a.id)
	if err != nil {
		return nil, err
	}
	defer unlock()

	it, needsUnpacking, err := s.acquire(r.disk, func(it *item) int { return s.rate(it, a, r) })
	if err != nil {
		return nil, err
	}
	if !needsUnpacking {
		return it.tree, nil
	}

	newJob := r.isNewJob()
	if newJob {
		r.stamp.modTime = time.Now().UnixNano()
	}

	// unpack calls reserve as the tree grows. A disk that already depends on the files may exceed the store's limit.
	reserve := func(bytes int64) error {
		if bytes > r.maxBytes {
			return fmt.Errorf("%w: too large", ErrUnshareable)
		}
		return s.resize(it, bytes, !newJob /* required */)
	}
	t, err := unpack(ctx, it.content(), it.tree, a, r.stamp, reserve)
	if err != nil {
		return nil, errors.Join(err, s.remove(it))
	}

	s.publish(it, contents{tree: t, uploader: r.uploader, job: r.job})
	return t, nil
}

// rate scores how well an item suits a request: exactMatch if it can be used as is, 0 if it's of no use, and otherwise
// the number of the archive's segments (parts) that wouldn't have to be unpacked again. The caller must hold s.mu.
func (s *Store) rate(it *item, a *archive, r request) int {
	t := it.tree
	sameFiles := t.archive == a.id && t.stamp.owner == r.stamp.owner && t.bytes <= r.maxBytes

	// A restarted job must see the same modification times as before, or tools like make would redo finished steps.
	if !r.isNewJob() {
		if sameFiles && t.stamp == r.stamp {
			return exactMatch
		}
		return 0
	}

	// A new job never gets another uploader's tree.
	if it.uploader != r.uploader {
		return 0
	}

	// The tasks of an array share one tree.
	if sameFiles && it.job == r.job {
		return exactMatch
	}

	// A tree that no disk is using can be updated in place, whatever files it has.
	if s.isIdle(it) {
		return t.countShared(a)
	}

	// A tree that's in use can't be changed, so it can only be shared as it is.
	if sameFiles && s.isLatest(it) {
		return exactMatch
	}
	return 0
}

// isLatest reports whether an item is its uploader's newest tree. Sharing an older tree, for example after a reverted
// edit, would move modification times backward, and tools like make and cargo would reuse the other version's build.
func (s *Store) isLatest(it *item) bool {
	for other := range s.items {
		if other.tree != nil && other.uploader == it.uploader && other.tree.stamp.modTime > it.tree.stamp.modTime {
			return false
		}
	}
	return true
}
