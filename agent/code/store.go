package code

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/retry"
)

const (
	maxTreeBytes  = 2 << 30
	maxStoreBytes = 8 << 30
	minItemBytes  = 32 << 20 // limits the number of items
	maxIdleTime   = 2 * time.Hour
	// The store leaves a twentieth of the disk free, or this much if that's less.
	maxHeadroom = 4 << 30
)

// Config configures a Store. All fields are required.
type Config struct {
	Dir string
	// IsLocked reports whether a container may be using a disk. It must return true when in doubt.
	IsLocked func(disk string) bool
	Log      *slog.Logger
}

// Store holds a node's archives and trees. All methods are safe for concurrent use.
type Store struct {
	cfg      Config
	maxBytes int64

	mu    sync.Mutex
	items map[*item]bool
	locks map[string]chan struct{} // closed on unlock
}

// item is a directory with an archive or a tree. Store.mu guards its fields, but its users may read contents.
type item struct {
	contents
	dir     string
	ready   bool     // false while it's being written, and if it predates this process
	users   []string // disks; also recorded in dir, for the next berthd
	bytes   int64
	lastUse time.Time
}

type contents struct {
	upload string // an archive's ID

	tree          *tree
	uploader, job string
}

func (it *item) content() string  { return filepath.Join(it.dir, "content") }
func (it *item) usersDir() string { return filepath.Join(it.dir, "users") }

// New returns the store in a directory. Nothing there is synced to disk, so what an earlier berthd left is never reused.
// It's only kept for the containers that are using it.
func New(cfg Config) (*Store, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create code directory: %w", err)
	}

	s := &Store{cfg: cfg, maxBytes: maxStoreBytes, items: map[*item]bool{}, locks: map[string]chan struct{}{}}
	entries, err := os.ReadDir(cfg.Dir)
	for _, entry := range entries {
		it := &item{dir: filepath.Join(cfg.Dir, entry.Name())}
		users, _ := os.ReadDir(it.usersDir()) // missing if the item was being created or deleted
		for _, user := range users {
			it.users = append(it.users, user.Name())
		}
		s.items[it] = true
	}
	return s, err
}

// Run deletes idle items until ctx ends.
func (s *Store) Run(ctx context.Context) {
	for retry.Sleep(ctx, time.Minute, nil) {
		for s.evict(func(it *item) bool { return !it.ready || time.Since(it.lastUse) > maxIdleTime || !s.hasDiskSpace(0) }) {
			continue
		}
	}
}

// lock waits until nobody else is working on key.
func (s *Store) lock(ctx context.Context, key string) (unlock func(), err error) {
	s.mu.Lock()
	for held := s.locks[key]; held != nil; held = s.locks[key] {
		s.mu.Unlock()
		select {
		case <-held:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		s.mu.Lock()
	}
	defer s.mu.Unlock()

	s.locks[key] = make(chan struct{})
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		close(s.locks[key])
		delete(s.locks, key)
	}, nil
}

// exactMatch rates an item that can be used as is.
const exactMatch = math.MaxInt

// acquire makes disk a user of the best item, or of a new one if all are rated 0. Unless it's an exactMatch, the item is
// private to the caller, who must publish or remove it. rate runs with s.mu held.
func (s *Store) acquire(disk string, rate func(*item) int) (best *item, private bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	best = &item{dir: filepath.Join(s.cfg.Dir, rand.Text())}
	bestRating := 0
	for it := range s.items {
		if !it.ready {
			continue
		}
		if rating := rate(it); rating > bestRating {
			best = it
			bestRating = rating
		}
	}

	s.items[best] = true
	if s.isIdle(best) || !slices.Contains(best.users, disk) {
		if err := errors.Join(os.MkdirAll(best.usersDir(), 0o700), os.WriteFile(filepath.Join(best.usersDir(), disk), nil, 0o600)); err != nil {
			return nil, false, err
		}
		best.users = append(best.users, disk)
	}

	best.ready = bestRating == exactMatch
	best.lastUse = time.Now()
	return best, !best.ready, nil
}

func (s *Store) publish(it *item, c contents) {
	s.mu.Lock()
	defer s.mu.Unlock()
	it.contents = c
	it.ready = true
}

// isIdle drops the users that are done with an item, and reports whether none are left. The caller holds s.mu.
func (s *Store) isIdle(it *item) bool {
	it.users = slices.DeleteFunc(it.users, func(disk string) bool {
		if s.cfg.IsLocked(disk) {
			return false
		}
		_ = os.Remove(filepath.Join(it.usersDir(), disk)) // a stale record only delays the cleanup
		return true
	})
	return len(it.users) == 0
}

// resize makes room for an item to grow to a size. If a volume depends on the item, it may exceed the store's limit.
func (s *Store) resize(it *item, bytes int64, required bool) error {
	if bytes <= it.bytes { // only the caller changes it
		return nil
	}

	const step = 1 << 20
	growth := bytes + step - it.bytes
	s.mu.Lock()
	it.bytes += growth
	s.mu.Unlock()

	for !s.hasDiskSpace(growth) || s.size() > s.maxBytes {
		switch {
		case s.evict(func(*item) bool { return true }):
		case required && s.hasDiskSpace(growth):
			return nil
		default:
			return ErrNoRoom
		}
	}
	return nil
}

func (s *Store) size() (bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for it := range s.items {
		bytes += max(it.bytes, minItemBytes)
	}
	return bytes
}

func (s *Store) hasDiskSpace(bytes int64) bool {
	var disk unix.Statfs_t
	err := unix.Statfs(s.cfg.Dir, &disk)
	free, total := int64(disk.Bavail)*disk.Bsize, int64(disk.Blocks)*disk.Bsize // #nosec G115 -- sizes of a filesystem
	return err == nil && free-bytes >= min(total/20, maxHeadroom) && disk.Ffree >= disk.Files/20
}

// supportsLayers reports whether dir is on a filesystem that's known to work as an ID-mapped lower layer.
func supportsLayers(dir string) bool {
	var disk unix.Statfs_t
	known := []int64{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC}
	return unix.Statfs(dir, &disk) == nil && slices.Contains(known, disk.Type)
}

// evict deletes the least recently used idle item that isDue accepts, and reports whether there was one.
func (s *Store) evict(isDue func(*item) bool) bool {
	s.mu.Lock()
	var oldest *item
	for it := range s.items {
		if !s.isIdle(it) {
			it.lastUse = time.Now()
		} else if isDue(it) && (oldest == nil || it.lastUse.Before(oldest.lastUse)) {
			oldest = it
		}
	}

	delete(s.items, oldest)
	s.mu.Unlock()

	if oldest == nil {
		return false
	}

	if err := s.remove(oldest); err != nil {
		retry.Warn(s.cfg.Log, "failed to delete unused code; will retry when berthd restarts", err)
	}
	return true
}

func (s *Store) remove(it *item) error {
	s.mu.Lock()
	delete(s.items, it)
	s.mu.Unlock()
	return os.RemoveAll(it.dir)
}
