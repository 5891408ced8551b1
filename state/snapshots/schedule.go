package snapshots

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"berth/internal/durablefile"
	"berth/internal/words"
	"berth/state"
)

const (
	// fileLayout is the time layout for the file names of scheduled snapshots.
	fileLayout = "berth-20060102T150405Z.snapshot"

	// retryInterval is how long to wait after a failed attempt.
	retryInterval = 10 * time.Minute

	writeBufferSize = 64 << 10
)

// ScheduleConfig says where and how often scheduled snapshots are written, and how many are kept.
type ScheduleConfig struct {
	Dir      string
	Interval time.Duration // 0 disables scheduled snapshots
	MaxFiles int
}

// Schedule writes the cluster's state to a file at a fixed interval. Every server has its own schedule and files.
type Schedule struct {
	config     ScheduleConfig      // used only by Run's goroutine
	changed    chan ScheduleConfig // holds the latest configuration until Run picks it up
	log        *slog.Logger
	view       func() state.View     // returns the current state
	term       func() uint64         // returns the current Raft term
	latestUnix atomic.Int64          // Unix time of the latest snapshot, or 0 if there is none yet
	lastErr    atomic.Pointer[error] // why the last attempt failed, or nil if it didn't
}

// NewSchedule returns a schedule that picks up from the snapshots that are already in c.Dir.
func NewSchedule(c ScheduleConfig, log *slog.Logger, view func() state.View, term func() uint64) *Schedule {
	s := &Schedule{changed: make(chan ScheduleConfig, 1), log: log, view: view, term: term}
	s.useConfig(c)
	return s
}

// useConfig switches to c, and finds the latest snapshot in its directory.
func (s *Schedule) useConfig(c ScheduleConfig) {
	s.config = c
	s.lastErr.Store(nil)

	// A missing or unreadable directory counts as empty, which makes a snapshot due right away.
	var latest int64
	names, err := s.listNames()
	if err == nil && len(names) > 0 {
		latest = timeOfFile(names[len(names)-1]).Unix()
	}
	s.latestUnix.Store(latest)
}

// SetConfig replaces the configuration. If the directory has no recent snapshot, one is written right away. SetConfig
// must not be called concurrently.
func (s *Schedule) SetConfig(c ScheduleConfig) {
	// Drop any configuration that Run hasn't picked up, so that the send can't block.
	select {
	case <-s.changed:
	default:
	}
	s.changed <- c
}

// Run writes snapshots until ctx is done.
func (s *Schedule) Run(ctx context.Context) error {
	for {
		var next <-chan time.Time
		if s.config.Interval > 0 {
			wait := s.RunOnce(time.Now())
			next = time.After(wait)
		}

		select {
		case <-next:
		case c := <-s.changed:
			s.useConfig(c)
		case <-ctx.Done():
			return nil
		}
	}
}

// RunOnce writes a snapshot if one is due, and returns how long to wait before calling it again.
func (s *Schedule) RunOnce(now time.Time) (wait time.Duration) {
	if latest := s.latestUnix.Load(); latest != 0 {
		due := time.Unix(latest, 0).Add(s.config.Interval)
		wait = due.Sub(now)

		// Wait until the snapshot is due. But a wait longer than the interval means that a wrong clock dated the latest
		// snapshot in the future, so write one now in that case.
		if wait > 0 && wait <= s.config.Interval {
			return wait
		}
	}

	path, err := s.writeFile(now)
	if err != nil {
		s.lastErr.Store(&err)
		s.log.Error("failed to write scheduled snapshot; will retry",
			"dir", s.config.Dir, "after", retryInterval, "error", err)
		return min(retryInterval, s.config.Interval)
	}

	s.lastErr.Store(nil)
	s.latestUnix.Store(now.Unix())
	s.log.Info("snapshot written", "path", path)

	// Old snapshots are removed only now that there's a newer one.
	if err := s.prune(now); err != nil {
		s.log.Warn("failed to remove old snapshots", "dir", s.config.Dir, "error", err)
	}
	return s.config.Interval
}

func (s *Schedule) writeFile(now time.Time) (path string, err error) {
	file, err := New(s.view(), s.term(), now)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(s.config.Dir, 0o700); err != nil {
		return "", err
	}

	path = filepath.Join(s.config.Dir, now.UTC().Format(fileLayout))
	err = durablefile.WriteFrom(path, func(w io.Writer) error {
		out := bufio.NewWriterSize(w, writeBufferSize)
		return errors.Join(file.Write(out), out.Flush())
	})
	return path, err
}

// listNames returns the names of the scheduled snapshots in the directory, oldest first.
func (s *Schedule) listNames() ([]string, error) {
	entries, err := os.ReadDir(s.config.Dir)
	if err != nil {
		return nil, err
	}

	var names []string
	for _, e := range entries {
		if !timeOfFile(e.Name()).IsZero() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// timeOfFile returns the time in a scheduled snapshot's file name, or the zero time for any other file.
func timeOfFile(name string) time.Time {
	at, _ := time.Parse(fileLayout, name) // returns the zero time on error
	return at
}

// prune removes all but the newest MaxFiles snapshots, along with incomplete files that a crash left behind. It doesn't
// touch any other files, because the schedule didn't write them.
func (s *Schedule) prune(now time.Time) error {
	names, err := s.listNames()
	if err != nil {
		return err
	}

	// Snapshots that a wrong clock dated in the future count as the oldest. Otherwise they would be kept at the expense
	// of snapshots that really are newer.
	firstInFuture := slices.IndexFunc(names, func(name string) bool { return timeOfFile(name).After(now) })
	if firstInFuture >= 0 {
		names = slices.Concat(names[firstInFuture:], names[:firstInFuture])
	}

	// Drafts are the incomplete files of interrupted writes. Remove as much as possible, even after an error.
	drafts, err := filepath.Glob(filepath.Join(s.config.Dir, "berth-*.snapshot.new-*"))
	errs := []error{err}
	for _, draft := range drafts {
		errs = append(errs, os.Remove(draft))
	}

	excess := max(0, len(names)-s.config.MaxFiles)
	for _, name := range names[:excess] {
		path := filepath.Join(s.config.Dir, name)
		errs = append(errs, os.Remove(path))
	}
	return errors.Join(errs...)
}

// Status returns the time of the latest snapshot, which is zero if there is none yet, and the last attempt's error.
func (s *Schedule) Status() (latest time.Time, err error) {
	if unix := s.latestUnix.Load(); unix != 0 {
		latest = time.Unix(unix, 0)
	}
	if failed := s.lastErr.Load(); failed != nil {
		err = *failed
	}
	return latest, err
}

// Warnings returns a warning for operators if this server's last scheduled snapshot failed.
func (s *Schedule) Warnings() []string {
	latest, err := s.Status()
	if err == nil {
		return nil
	}

	since := "no snapshots yet"
	if !latest.IsZero() {
		since = "last snapshot at " + words.Time(latest)
	}
	return []string{fmt.Sprintf("scheduled snapshot failed (%s): %v. Check that snapshots.dir is writable and has free space", since, err)}
}
