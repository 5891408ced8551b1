// Package caches keeps the disks that jobs see at ~/.cache. A cache is a volume that several runs use at once, that
// the cluster doesn't track, and that may be deleted whenever no run uses it. See ../DESIGN.md for the rules.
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
	"berth/internal/keylock"
	"berth/runtime"
)

const (
	// mountedMark is a file at the top of a mounted cache. After a power cut it's still there, and other files may be truncated.
	mountedMark = "mounted"
	// acquireTimeout limits how long a cache delays a start.
	acquireTimeout = 30 * time.Second
)

var (
	errNoRoom  = errors.New("the node is low on disk space")
	errFull    = errors.New("the cache has less free space than --storage, and other jobs are using it")
	errUnclean = errors.New("the cache wasn't unmounted cleanly")
)

// Disk is where a node keeps its caches. The zero value means nowhere.
type Disk struct {
	Volumes runtime.Volumes // holds nothing but caches
	MaxMiB  int64           // for all caches together
	FreeMiB func() (int64, error)
	// OfferedMiB returns how much of the space that caches take comes out of the storage that the node offers to runs.
	OfferedMiB func(takenMiB int64) int64
}

// Config configures a Store. All fields are required.
type Config struct {
	Disk
	Dir   string // has a file for each cache, whose modification time is the cache's last use
	Locks *locks.Table
	// PromisedMiB returns how much of the free space the volumes of assigned runs will take.
	PromisedMiB func(context.Context) (int64, error)
	IsReady     func() bool // reports whether existing containers have taken their locks
	Changed     func()      // is called when HeldMiB may have changed
	Log         *slog.Logger
}

// Store manages the caches of a node. It's safe for concurrent use.
type Store struct {
	cfg        Config
	turn       keylock.Locks // one key, held to mount, unmount or delete any cache
	wake       chan struct{}
	mountedMiB atomic.Int64
	isDiskFull atomic.Bool
}

// New returns a Store.
func New(cfg Config) *Store { return &Store{cfg: cfg, wake: make(chan struct{}, 1)} }

// HeldMiB returns how much of the node's offered storage is unavailable until running jobs end.
func (s *Store) HeldMiB() int64 {
	if mib := s.mountedMiB.Load(); mib > 0 {
		return s.cfg.OfferedMiB(mib)
	}
	return 0
}

// Acquire returns the directory of a cache with as much free space as an empty volume of needMiB, or "" if the node
// keeps no caches. The cache is in use until the run's locks are released. After an error, the run can do without it.
func (s *Store) Acquire(ctx context.Context, run, id string, needMiB int64) (dir string, err error) {
	if s.cfg.MaxMiB == 0 {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, acquireTimeout)
	defer cancel()
	unlock, err := s.turn.Lock(ctx, "")
	if err != nil {
		return "", err
	}
	defer s.Wake()
	defer unlock()
	dir, err = s.mount(ctx, id, needMiB)
	// Deleting single files would leave tools with half a package or model, so a full cache starts over too.
	if err != nil && !errors.Is(err, errNoRoom) && !errors.Is(err, runtime.ErrNoSpace) && !s.isInUse(id) {
		s.cfg.Log.Info("replacing a full or damaged cache", "cache", id, "run", run)
		if err = s.remove(ctx, id); err == nil {
			dir, err = s.mount(ctx, id, needMiB)
		}
	}
	if err != nil {
		return "", err
	}
	s.cfg.Locks.Adopt(run, locks.Cache(id))
	return dir, nil
}

func (s *Store) mount(ctx context.Context, id string, needMiB int64) (string, error) {
	u, err := s.measure(ctx)
	if err != nil {
		return "", errors.Join(errNoRoom, err)
	}
	var old runtime.Volume
	isWanted := func(v runtime.Volume) bool { return v.ID == id }
	if i := slices.IndexFunc(u.all, isWanted); i >= 0 {
		old = u.all[i]
	}
	size := old.SizeMiB
	if !s.isInUse(id) {
		// What exceeds needMiB is what the cache can keep, so a smaller cache than this isn't worth it.
		size = max(size, min(2*needMiB, u.roomMiB), needMiB+needMiB/4)
		if size > u.roomMiB {
			return "", errNoRoom
		}
		u.idle, u.roomMiB = slices.DeleteFunc(u.idle, isWanted), u.roomMiB-size
		s.evict(ctx, s.surplus(u))
	}
	s.touch(id)
	dir, err := s.cfg.Volumes.Mount(ctx, runtime.VolumeSpec{ID: id, SizeMiB: size})
	if err != nil {
		return "", err
	}
	mark := filepath.Join(dir, mountedMark)
	if _, err := os.Lstat(mark); err == nil && !old.Mounted {
		return "", errUnclean
	}
	if old.ID != "" && !hasFree(dir, float64(needMiB)/float64(size)) {
		return "", errFull
	}
	return dir, os.WriteFile(mark, nil, 0o600)
}

// hasFree reports whether a fraction of a filesystem's blocks and inodes is unused.
func hasFree(dir string, fraction float64) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && float64(fs.Bfree) >= fraction*float64(fs.Blocks) && float64(fs.Ffree) >= fraction*float64(fs.Files)
}

func (s *Store) isInUse(id string) bool { return s.cfg.Locks.IsLocked(locks.Cache(id)) }

func (s *Store) stampPath(id string) string { return filepath.Join(s.cfg.Dir, filepath.Base(id)) }

// touch records a use. After an error, the cache is merely evicted sooner.
func (s *Store) touch(id string) {
	_ = errors.Join(os.MkdirAll(s.cfg.Dir, 0o700), os.WriteFile(s.stampPath(id), nil, 0o600), os.Chtimes(s.stampPath(id), time.Time{}, time.Now()))
}

func (s *Store) lastUse(id string) time.Time {
	info, err := os.Stat(s.stampPath(id))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

func (s *Store) remove(ctx context.Context, id string) error {
	if err := s.cfg.Volumes.Remove(ctx, id); err != nil {
		return err
	}
	return os.RemoveAll(s.stampPath(id))
}
