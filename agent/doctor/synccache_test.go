package doctor

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// timedDisk is a disk that berthd checks once a minute.
type timedDisk struct {
	cache        syncCache
	latency      time.Duration
	err          error
	measurements int
}

func newTimedDisk(latency time.Duration) *timedDisk {
	d := &timedDisk{latency: latency}
	d.cache.probe = func(string) error { return d.err }
	d.cache.measure = func(string) ([]time.Duration, error) {
		d.measurements++
		return []time.Duration{d.latency}, d.err
	}
	return d
}

// warnsAfter reports whether there's a warning after some minutes.
func (d *timedDisk) warnsAfter(minutes int) (warns bool) {
	for range minutes {
		time.Sleep(time.Minute)
		took, err := d.cache.sync("data")
		warns = err != nil || medianOf(took) > maxFsync
	}
	return warns
}

func TestDiskIsRarelyTimed(t *testing.T) {
	for latency, want := range map[time.Duration]int{maxFsync: 24, maxFsync + 1: 30} {
		synctest.Test(t, func(t *testing.T) {
			d := newTimedDisk(latency)
			d.warnsAfter(24 * 60)
			if d.measurements != want {
				t.Errorf("a disk that takes %v was timed %d times in a day, want %d", latency, d.measurements, want)
			}
		})
	}
}

func TestCachedSyncFollowsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fast, slow = time.Millisecond, time.Second
		d := newTimedDisk(fast)
		for _, step := range []struct {
			what    string
			latency time.Duration
			err     error
			minutes int
			warns   bool
		}{
			{"is busy at first", slow, nil, 1, true},
			{"calms down", fast, nil, 1, false},
			{"fails", fast, unix.EROFS, 1, true},
			{"is repaired", fast, nil, 1, false},
			{"gets slow", slow, nil, 60, true},
			{"stays slow", slow, nil, 1000, true},
			{"gets fast", fast, nil, 60, false},
		} {
			d.latency = step.latency
			d.err = step.err
			if got := d.warnsAfter(step.minutes); got != step.warns {
				t.Errorf("%d minutes after the disk %s: warning is %t", step.minutes, step.what, got)
			}
		}
	})
}

func TestProbeDisk(t *testing.T) {
	dir := t.TempDir()
	if err := probeDisk(dir); err != nil {
		t.Error(err)
	}
	if err := probeDisk(filepath.Join(dir, "gone")); !errors.Is(err, unix.ENOENT) {
		t.Errorf("got %v for a missing directory", err)
	}
}
