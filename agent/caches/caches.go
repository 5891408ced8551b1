// Package caches manages the disks that jobs see at ~/.cache. A cache is a volume that several runs (containers on this
// node) can use at once. The cluster doesn't track individual caches, and one may be deleted whenever no run is using
// it. See ../DESIGN.md for the rules.
package caches

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"berth/agent/locks"
	"berth/internal/durablefile"
	"berth/internal/keylock"
	"berth/model"
	"berth/runtime"
)

const (
	// dirtyMarker is a file that exists at the top of a cache from the time a run gets it until the writes of all its
	// runs are durable. Finding it in a cache that isn't writable means that a power cut or a disk error came first, so
	// other files may be truncated.
	dirtyMarker = "mounted"
	// acquireTimeout limits how long a cache can delay a run's start.
	acquireTimeout = 30 * time.Second
)

var (
	errNoSpace = errors.New("the node is low on disk space")
	errBusy    = errors.New("the cache has less free space than --storage, and other jobs are using it")
	errFull    = errors.New("the cache is full and the node has no room to expand it (to empty it: berth cache clear)")
	errEmptied = errors.New("~/.cache was emptied after a power cut or disk error")
	errUnclean = errors.New("the cache wasn't unmounted cleanly")
)

// Disk is where a node keeps its caches. The zero value disables caches.
type Disk struct {
	Volumes runtime.Volumes // holds nothing but caches
	MaxMiB  int64           // limits the total size of all caches
	FreeMiB func() (int64, error)
	// OfferedMiB converts takenMiB of disk space used by caches to the resulting reduction in the storage that the node
	// offers to the scheduler.
	OfferedMiB func(takenMiB int64) int64
}

// Config configures a Store. All fields are required.
type Config struct {
	Disk
	// Dir holds an empty file for each cache. The file's modification time is when the cache was last used.
	Dir string
	// Locks records which runs are using which caches.
	Locks *locks.Table
	// PromisedMiB returns how much of the free space will be taken by the volumes of runs assigned to this node.
	PromisedMiB func(context.Context) (int64, error)
	// IsReady reports whether existing containers have taken their locks. Until then, a cache in use may look unused.
	IsReady func() bool
	// Changed is called when HeldMiB may have changed.
	Changed func()
	Log     *slog.Logger
}

// Store manages the caches of a node. It's safe for concurrent use.
type Store struct {
	cfg Config
	// lock is held to mount, unmount or delete any cache. It's a keylock with a single key, rather than a mutex, so
	// that waiting for it can be canceled.
	lock                keylock.Locks
	wake                chan struct{} // wakes Run
	heldMiB             atomic.Int64  // see HeldMiB
	instructions        atomic.Pointer[model.CacheInstructions]
	instructionsChanged chan struct{}            // wakes claim when the cluster sends new instructions
	fullness            func(dir string) float64 // replaced in tests
	diskFull            atomic.Bool              // set by EvictAll
}

// New returns a Store.
func New(cfg Config) *Store {
	s := &Store{
		cfg:                 cfg,
		wake:                make(chan struct{}, 1),
		instructionsChanged: make(chan struct{}, 1),
		fullness:            fullness,
	}
	s.instructions.Store(&model.CacheInstructions{})
	s.holdWritable()
	return s
}

// Acquire mounts a cache for a run and returns its directory, or "" if caches are disabled. The cache has at least as
// much free space as an empty volume of needMiB, and stays in use until the run's locks are released.
//
// An error isn't fatal, since the run can start without a cache. If a damaged cache had to be replaced, Acquire returns
// both a directory and an error.
func (s *Store) Acquire(ctx context.Context, run, id string, needMiB int64) (dir string, err error) {
	if s.cfg.MaxMiB == 0 {
		return "", nil
	}

	ctx, cancel := context.WithTimeout(ctx, acquireTimeout)
	defer cancel()

	unlock, err := s.lock.Lock(ctx, "")
	if err != nil {
		return "", err
	}
	defer s.Wake()
	defer unlock()

	dir, err = s.mount(ctx, id, needMiB)

	// A damaged cache could hand jobs truncated files. Its contents can be downloaded again, so start over with an
	// empty one, unless another run is using it.
	var warning error
	damaged := errors.Is(err, errUnclean) || errors.Is(err, runtime.ErrCorrupt)
	if damaged && !s.isInUse(id) {
		s.cfg.Log.Info("replacing a damaged cache", "cache", id, "run", run)
		if err := s.remove(ctx, id); err != nil {
			return "", err
		}
		warning = errEmptied
		dir, err = s.mount(ctx, id, needMiB)
	}
	if err != nil {
		return "", err
	}

	s.touch(id)
	s.cfg.Locks.Adopt(run, locks.Cache(id))
	return dir, warning
}

// mount mounts a cache, creating or growing it as needed to have needMiB free. The caller must hold s.lock.
func (s *Store) mount(ctx context.Context, id string, needMiB int64) (dir string, err error) {
	list, err := s.cfg.Volumes.List(ctx)
	if err != nil {
		return "", err
	}

	var existing runtime.Volume // zero if the cache is new
	if i := slices.IndexFunc(list, func(v runtime.Volume) bool { return v.ID == id }); i >= 0 {
		existing = list[i]
	}

	// Aim for 2 times needMiB of free space, and insist on 1.25 times. With less than that, one job's first download
	// would lock concurrent jobs out of the cache.
	minFreeMiB := needMiB + needMiB/4
	wantFreeMiB := 2 * needMiB

	// A cache can only be resized while no run is using it. It never shrinks.
	sizeMiB := existing.SizeMiB
	busy := s.isInUse(id)
	if busy {
		dir, err = s.cfg.Volumes.Mount(ctx, runtime.VolumeSpec{ID: id, SizeMiB: sizeMiB})
	} else {
		dir, sizeMiB, err = s.allocate(ctx, id, max(sizeMiB, minFreeMiB), max(sizeMiB, wantFreeMiB))
	}
	if err != nil {
		return "", err
	}

	// If a damaged cache stayed mounted, its marker would look like that of a run that has just ended.
	if isDirty(dir) && !isWritable(existing) {
		return "", errors.Join(errUnclean, s.cfg.Volumes.Unmount(ctx, id))
	}

	// Grow a cache that's too full. Deleting individual files would leave tools with half a package or model.
	existed := existing.ID != ""
	usedMiB := int64(s.fullness(dir) * float64(sizeMiB))
	if existed && sizeMiB-usedMiB < needMiB {
		if busy {
			return "", errBusy
		}

		_, _, err := s.allocate(ctx, id, usedMiB+minFreeMiB, usedMiB+wantFreeMiB)
		if errors.Is(err, errNoSpace) {
			return "", errFull
		}
		if err != nil {
			return "", err
		}
	}
	return dir, markDirty(dir)
}

// markDirty durably adds dirtyMarker to the cache that's mounted at dir. Without the sync, a power cut could lose the
// marker but keep some of a run's writes, because overwriting a file in place doesn't commit the journal.
func markDirty(dir string) error {
	// Syncing again would have to wait for the writes of other runs.
	if isDirty(dir) {
		return nil
	}

	marker := filepath.Join(dir, dirtyMarker)
	if err := os.WriteFile(marker, nil, 0o600); err != nil {
		return err
	}
	if err := durablefile.SyncDir(dir); err != nil {
		return errors.Join(err, os.Remove(marker)) // so that the next run doesn't rely on it
	}
	return nil
}

// isDirty reports whether the cache that's mounted at dir has dirtyMarker.
func isDirty(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, dirtyMarker))
	return err == nil
}

func isWritable(v runtime.Volume) bool { return v.Mounted && !v.ReadOnly }

// allocate mounts an unused cache with the largest size between minMiB and maxMiB that both the disk and the scheduler
// can spare. The caller must hold s.lock.
func (s *Store) allocate(ctx context.Context, id string, minMiB, maxMiB int64) (dir string, sizeMiB int64, err error) {
	u, err := s.measure(ctx)
	sizeMiB = min(maxMiB, u.budgetMiB)
	if err != nil || sizeMiB < minMiB {
		return "", 0, errors.Join(errNoSpace, err)
	}

	// Ask the cluster for the space. Volumes that the scheduler has already placed come first, so it may answer that
	// excessMiB of it isn't available.
	excessMiB, err := s.claim(ctx, s.inUseMiB(u.all)+sizeMiB)
	if err != nil {
		return "", 0, err
	}
	sizeMiB -= excessMiB
	if sizeMiB < minMiB {
		return "", 0, errNoSpace
	}

	// Evict the other idle caches that no longer fit next to this one.
	u.idle = slices.DeleteFunc(u.idle, func(v runtime.Volume) bool { return v.ID == id })
	u.budgetMiB -= sizeMiB
	s.evict(ctx, s.evictable(u))

	dir, err = s.cfg.Volumes.Mount(ctx, runtime.VolumeSpec{ID: id, SizeMiB: sizeMiB})
	return dir, sizeMiB, err
}

// fullness returns the used fraction of a filesystem's blocks or inodes, whichever is higher. A filesystem that can't
// be measured counts as full.
func fullness(dir string) float64 {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 1
	}

	blocks := float64(fs.Blocks-fs.Bfree) / float64(max(1, fs.Blocks))
	inodes := float64(fs.Files-fs.Ffree) / float64(max(1, fs.Files))
	return max(blocks, inodes)
}

func (s *Store) isInUse(id string) bool { return s.cfg.Locks.IsLocked(locks.Cache(id)) }

func (s *Store) lastUsePath(id string) string { return filepath.Join(s.cfg.Dir, filepath.Base(id)) }

// touch records that a cache was just used. It ignores errors, since at worst the cache is evicted sooner.
func (s *Store) touch(id string) {
	path := s.lastUsePath(id)
	_ = os.MkdirAll(s.cfg.Dir, 0o700)
	_ = os.WriteFile(path, nil, 0o600)
	_ = os.Chtimes(path, time.Time{}, time.Now())
}

// lastUse returns when a cache was last used, or the zero time if that's unknown.
func (s *Store) lastUse(v runtime.Volume) time.Time {
	// A writable cache is in use or about to be released, which is when the time is recorded.
	if isWritable(v) {
		return time.Now()
	}

	info, err := os.Stat(s.lastUsePath(v.ID))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// sortByLastUse puts the most recently used caches first.
func (s *Store) sortByLastUse(list []runtime.Volume) {
	lastUse := map[string]time.Time{}
	for _, v := range list {
		lastUse[v.ID] = s.lastUse(v)
	}
	slices.SortFunc(list, func(a, b runtime.Volume) int { return lastUse[b.ID].Compare(lastUse[a.ID]) })
}

func (s *Store) remove(ctx context.Context, id string) error {
	if err := s.cfg.Volumes.Remove(ctx, id); err != nil {
		return err
	}
	return os.RemoveAll(s.lastUsePath(id))
}
