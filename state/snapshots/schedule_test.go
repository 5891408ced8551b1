package snapshots

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/model/snapshotfile"
)

func newTestSchedule(c *fakeCluster, dir string) *Schedule {
	config := ScheduleConfig{Dir: dir, Interval: 24 * time.Hour, MaxFiles: 3}
	return NewSchedule(config, slog.New(slog.DiscardHandler), c.store.View, func() uint64 { return 7 })
}

// The schedule survives restarts, keeps the latest files, and touches no other file in the
// directory.
func TestScheduledSnapshots(t *testing.T) {
	c, dir := newFakeCluster(t, "c"), filepath.Join(t.TempDir(), "saved")
	s := newTestSchedule(c, dir)
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	if left := s.RunOnce(now); left != 24*time.Hour {
		t.Errorf("after the first the next is in %s", left)
	}
	for _, name := range []string{"mine.snapshot", "berth-20260101T000000Z.snapshot.new-1", "berth-yesterday.snapshot"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s = newTestSchedule(c, dir)
	if left := s.RunOnce(now.Add(time.Hour)); left != 23*time.Hour {
		t.Errorf("after a restart the next is in %s", left)
	}
	for day := range 4 {
		if left := s.RunOnce(now.Add(time.Duration(day+1) * 24 * time.Hour)); left != 24*time.Hour {
			t.Errorf("day %d: the next is in %s", day, left)
		}
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, f := range files {
		names = append(names, f.Name())
	}
	want := []string{"berth-20260303T120000Z.snapshot", "berth-20260304T120000Z.snapshot", "berth-20260305T120000Z.snapshot",
		"berth-yesterday.snapshot", "mine.snapshot"}
	if !slices.Equal(names, want) {
		t.Errorf("there are %q, want %q", names, want)
	}
	f, err := os.Open(filepath.Join(dir, want[2]))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if header, err := snapshotfile.Verify(f); err != nil || header.Term != 7 || header.Cluster != "c" {
		t.Errorf("the latest is %+v, %v", header, err)
	}
	if info, err := f.Stat(); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("its mode is %v, %v", info.Mode(), err)
	}
	if latest, err := s.Status(); err != nil || !latest.Equal(now.Add(4*24*time.Hour)) {
		t.Errorf("status: %s, %v", latest, err)
	}
}

// A failed snapshot causes a warning and an early retry. Snapshots dated in the future, by
// a wrong clock, neither delay the next nor replace it.
func TestSnapshotFails(t *testing.T) {
	c, dir := newFakeCluster(t, "c"), filepath.Join(t.TempDir(), "saved")
	if err := os.WriteFile(dir, nil, 0o600); err != nil { // a file, where the directory should be
		t.Fatal(err)
	}
	s := newTestSchedule(c, dir)
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	if left := s.RunOnce(now); left != retryInterval {
		t.Errorf("it is tried again in %s", left)
	}
	if w := s.Warnings(); len(w) != 1 || !strings.Contains(w[0], "no snapshots yet") {
		t.Errorf("warnings: %q", w)
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	for day := range 3 {
		s.RunOnce(now.Add(time.Duration(1000+24*day) * time.Hour)) // by a clock that was fast
	}
	if left := s.RunOnce(now); left != 24*time.Hour || len(s.Warnings()) != 0 {
		t.Errorf("after one from the future: %s, %q", left, s.Warnings())
	}
	if _, err := os.Stat(filepath.Join(dir, "berth-20260301T120000Z.snapshot")); err != nil {
		t.Errorf("it was removed for those from the future: %v", err)
	}
}

// A snapshot is due exactly after the interval.
func TestSnapshotIsDue(t *testing.T) {
	s := newTestSchedule(newFakeCluster(t, "c"), t.TempDir())
	start := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	s.RunOnce(start)
	if wait := s.RunOnce(start.Add(24*time.Hour - time.Second)); wait != time.Second {
		t.Errorf("a second before the next snapshot: wait %s", wait)
	}
	if wait := s.RunOnce(start.Add(24 * time.Hour)); wait != 24*time.Hour {
		t.Errorf("after a day: wait %s", wait)
	}
	if names, err := s.listNames(); err != nil || len(names) != 2 {
		t.Errorf("the snapshots are %v, %v", names, err)
	}
}

// TestScheduleFollowsItsConfiguration turns a running schedule on, moves it to another directory, and turns it off.
func TestScheduleFollowsItsConfiguration(t *testing.T) {
	c, first, second := newFakeCluster(t, "c"), t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s := NewSchedule(ScheduleConfig{Dir: first, MaxFiles: 3}, slog.New(slog.DiscardHandler), c.store.View, func() uint64 { return 7 })
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = s.Run(ctx) }()
		for i, step := range []struct {
			config ScheduleConfig
			want   int // files after 90 minutes
		}{
			{ScheduleConfig{first, 24 * time.Hour, 3}, 1},
			{ScheduleConfig{first, 24 * time.Hour, 3}, 1},
			{ScheduleConfig{second, 24 * time.Hour, 3}, 1},
			{ScheduleConfig{second, time.Minute, 5}, 5},
			{ScheduleConfig{first, 0, 3}, 1},
		} {
			s.SetConfig(step.config)
			time.Sleep(90 * time.Minute)
			synctest.Wait()
			if files, err := os.ReadDir(step.config.Dir); err != nil || len(files) != step.want {
				t.Errorf("step %d: %d snapshots, want %d: %v", i, len(files), step.want, err)
			}
		}
	})
}
