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
	maxTreeBytes  = 2 << 30       // limits the unpacked size of one upload
	maxStoreBytes = 8 << 30       // limits the total size of all items
	maxIdleTime   = 2 * time.Hour // how long an unused item is kept

	// minItemBytes is the least that an item counts toward maxStoreBytes, which limits the number of items.
	minItemBytes = 32 << 20

	// The store leaves 5% of the disk free, or maxHeadroom bytes if that's less.
	maxHeadroom = 4 << 30
)

// Config configures a Store. All fields are required.
type Config struct {
	Dir string
	// IsLocked reports whether a container may be using a disk. It must return true when in doubt.
	IsLocked func(disk string) bool
	Log      *slog.Logger
}

// Store is a node's cache of unpacked code. It keeps track of which disks (the volumes of jobs) use each item. An item
// that no disk uses is idle, and only idle items are evicted. All methods are safe for concurrent use.
type Store struct {
	cfg           Config
	maxBytes      int64
	spareRequests chan spareRequest

	mu    sync.Mutex
	items map[*item]bool
	locks map[string]chan struct{} // the locks currently held, by key; each channel is closed on unlock
}

// item is a directory in the store that holds a tree. Store.mu guards its fields, but whoever has acquired the item may
// read contents without it.
type item struct {
	contents
	dir string
	// ready is false while the item is being written, and for items left by an earlier berthd.
	ready bool
	// users holds the IDs of the disks that use the item. They're also recorded in usersDir, for the next berthd.
	users   []string
	bytes   int64
	lastUse time.Time
}

// contents describes what an item holds.
type contents struct {
	tree          *tree
	uploader, job string
}

func (it *item) content() string  { return filepath.Join(it.dir, "content") }
func (it *item) usersDir() string { return filepath.Join(it.dir, "users") }

// New opens the store in cfg.Dir. Nothing there is synced to disk, so items left by an earlier berthd are never reused.
// They're kept only as long as containers are using them.
func New(cfg Config) (*Store, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create code directory: %w", err)
	}

	s := &Store{
		cfg:           cfg,
		maxBytes:      maxStoreBytes,
		spareRequests: make(chan spareRequest, maxSpareRequests),
		items:         map[*item]bool{},
		locks:         map[string]chan struct{}{},
	}
	entries, err := os.ReadDir(cfg.Dir)
	if err != nil {
		return s, err
	}

	for _, entry := range entries {
		it := &item{dir: filepath.Join(cfg.Dir, entry.Name())}
		users, _ := os.ReadDir(it.usersDir()) // missing if the item was being created or deleted
		for _, user := range users {
			it.users = append(it.users, user.Name())
		}
		s.items[it] = true
	}
	return s, nil
}

// Run adds spares and deletes idle items until ctx is done. Every item is a cache of an upload, so nothing is lost.
func (s *Store) Run(ctx context.Context) {
	var spares sync.WaitGroup
	defer spares.Wait()
	spares.Go(func() { s.addSpares(ctx) })

	isDue := func(it *item) bool { // evict calls this only for idle items
		return !it.ready || time.Since(it.lastUse) > maxIdleTime || !s.hasDiskSpace(0)
	}
	for retry.Sleep(ctx, time.Minute, nil) {
		for s.evict(isDue) {
			// Keep going until nothing is left to evict.
		}
	}
}

// lock waits until no other goroutine holds the lock named key, and takes it.
func (s *Store) lock(ctx context.Context, key string) (unlock func(), err error) {
	s.mu.Lock()
	for s.locks[key] != nil {
		held := s.locks[key]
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

// exactMatch is the rating of an item that can be used as is.
const exactMatch = math.MaxInt

// acquire picks an item for a disk, and adds the disk to its users. It scores each ready item with rate, which is
// called with s.mu held. The highest score decides the result:
//   - exactMatch: that item, to be used as is.
//   - Any other positive score: that item, for the caller to overwrite.
//   - 0: a new, empty item.
//
// In the last two cases the item is private: nobody else can acquire it, and the caller must fill it in and then either
// publish or remove it.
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

	// Record the disk as a user.
	s.dropFinishedUsers(best)
	if !slices.Contains(best.users, disk) {
		mkdirErr := os.MkdirAll(best.usersDir(), 0o700)
		writeErr := os.WriteFile(filepath.Join(best.usersDir(), disk), nil, 0o600)
		if err := errors.Join(mkdirErr, writeErr); err != nil {
			return nil, false, err
		}
		best.users = append(best.users, disk)
	}

	private = bestRating != exactMatch
	best.ready = !private
	best.lastUse = time.Now()
	return best, private, nil
}

// publish makes a private item available to others.
func (s *Store) publish(it *item, c contents) {
	s.mu.Lock()
	defer s.mu.Unlock()
	it.contents = c
	it.ready = true
}

// isIdle drops the users that are done with an item, and reports whether none are left. The caller holds s.mu.
func (s *Store) isIdle(it *item) bool {
	s.dropFinishedUsers(it)
	return len(it.users) == 0
}

// dropFinishedUsers removes the disks that no container is using anymore from an item's users. The caller holds s.mu.
func (s *Store) dropFinishedUsers(it *item) {
	it.users = slices.DeleteFunc(it.users, func(disk string) bool {
		if s.cfg.IsLocked(disk) {
			return false
		}
		_ = os.Remove(filepath.Join(it.usersDir(), disk)) // a stale record only delays the cleanup
		return true
	})
}

// resize makes space for a private item to grow to the given size, evicting idle items if needed. Set required if an
// existing volume depends on the item. The item may then exceed the store's limit.
func (s *Store) resize(it *item, bytes int64, required bool) error {
	if bytes <= it.bytes { // no lock needed, since only the caller changes it.bytes
		return nil
	}

	// Reserve a little extra, so that most calls return early.
	const step = 1 << 20
	growth := bytes + step - it.bytes
	s.mu.Lock()
	it.bytes += growth
	s.mu.Unlock()

	for !s.hasDiskSpace(growth) || s.size() > s.maxBytes {
		evicted := s.evict(func(*item) bool { return true })
		if evicted {
			continue
		}
		if required && s.hasDiskSpace(growth) {
			return nil
		}
		return ErrNoRoom
	}
	return nil
}

// size returns the number of bytes that count toward the store's limit.
func (s *Store) size() (bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for it := range s.items {
		bytes += max(it.bytes, minItemBytes)
	}
	return bytes
}

// hasDiskSpace reports whether the disk would still have enough free space and inodes after writing bytes more.
func (s *Store) hasDiskSpace(bytes int64) bool {
	var disk unix.Statfs_t
	if err := unix.Statfs(s.cfg.Dir, &disk); err != nil {
		return false
	}

	free := int64(disk.Bavail) * disk.Bsize  // #nosec G115 -- sizes of a filesystem
	total := int64(disk.Blocks) * disk.Bsize // #nosec G115 -- sizes of a filesystem
	const keepFreeDivisor = 20               // keep 5% of the space and of the inodes free
	headroom := min(total/keepFreeDivisor, maxHeadroom)
	return free-bytes >= headroom && disk.Ffree >= disk.Files/keepFreeDivisor
}

// supportsLayers reports whether dir is on a filesystem that's known to work as an overlayfs lower layer, when mounted
// with ID mapping.
func supportsLayers(dir string) bool {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return false
	}
	known := []int64{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC}
	return slices.Contains(known, disk.Type)
}

// evict deletes the least recently used idle item that isDue accepts, and reports whether there was one.
func (s *Store) evict(isDue func(*item) bool) bool {
	s.mu.Lock()
	var oldest *item
	for it := range s.items {
		if !s.isIdle(it) {
			it.lastUse = time.Now()
			continue
		}
		if isDue(it) && (oldest == nil || it.lastUse.Before(oldest.lastUse)) {
			oldest = it
		}
	}
	delete(s.items, oldest) // under the same lock, so that nobody can acquire it in the meantime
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
