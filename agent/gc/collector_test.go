package gc

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"berth/agent/guard"
	"berth/agent/locks"
	"berth/model"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

// noRuns is a host without runs.
type noRuns struct{}

func (noRuns) IsManaged(string) bool        { return false }
func (noRuns) HasContainer(string) bool     { return false }
func (noRuns) UsesImage(runtime.Image) bool { return false }

// countingStore counts lists of images, one per collection, and removals of compressed layers.
type countingStore struct {
	*runtimetest.Fake
	lists, discards atomic.Int32
}

func (s *countingStore) DiscardLayers(context.Context) error {
	s.discards.Add(1)
	return nil
}

func (s *countingStore) Images(ctx context.Context) ([]runtime.Image, error) {
	s.lists.Add(1)
	return s.Fake.Images(ctx)
}

func TestIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		store := &countingStore{Fake: runtimetest.New("demo")}
		var sweeps atomic.Int32
		var onlyNode atomic.Bool
		c := New(Config{
			LogDir: t.TempDir(), NoticeDir: t.TempDir(), Runtime: store, Locks: locks.New(), Runs: noRuns{},
			Volumes: runtimetest.NewFakeVolumes(t.TempDir()), Networks: runtimetest.NewFakeNetworks(t.TempDir()),
			Boottime: func() time.Duration { return time.Since(start) + 1 }, Log: slog.New(slog.DiscardHandler),
			Images: ImagePolicy{High: 85, Low: 75}, MaxLogBytes: 1 << 30,
			Instructions: func() (Instructions, bool) { return Instructions{}, true },
			Report:       func(model.Report) {}, Unlocked: func() {}, ImagesChanged: func(context.Context) {},
			RemoveUploads: func() { sweeps.Add(1) }, Crash: func(string) {},
			IsOnlyNode: onlyNode.Load, Guard: guard.NewClient(""), // a guard that doesn't answer
		})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			c.Run(ctx)
			close(ended)
		}()
		synctest.Wait()
		for _, step := range []struct {
			at    time.Duration
			lists int
		}{{ImageInterval - 1, 1}, {ImageInterval, 2}, {2*ImageInterval - 1, 2}, {2 * ImageInterval, 3}} {
			time.Sleep(step.at - time.Since(start))
			synctest.Wait()
			if int(store.lists.Load()) != step.lists {
				t.Errorf("after %s: images listed %d times, want %d", step.at, store.lists.Load(), step.lists)
			}
		}
		c.Wake()
		synctest.Wait()
		c.RemoveImages()
		synctest.Wait()
		if lists := store.lists.Load(); lists != 4 {
			t.Errorf("images listed %d times, want once more because of RemoveImages", lists)
		}
		c.DiscardLayers()
		synctest.Wait()
		if store.discards.Load() != 0 {
			t.Error("layers were deleted that other hosts may need")
		}
		onlyNode.Store(true)
		c.DiscardLayers()
		synctest.Wait()
		if n := store.discards.Load(); n != 1 {
			t.Errorf("layers were deleted %d times after a pull on the only host", n)
		}
		time.Sleep(ImageInterval)
		synctest.Wait()
		if n := store.discards.Load(); n != 2 {
			t.Errorf("layers were deleted %d times after the interval", n)
		}
		sweeps.Store(0)
		for range 100 {
			c.Wake()
			time.Sleep(Interval / 50)
		}
		if synctest.Wait(); sweeps.Load() != 2 {
			t.Errorf("%d sweeps in two intervals: instructions must neither cause nor delay them", sweeps.Load())
		}
		cancel()
		<-ended
	})
}

// The cluster has to hear that the volume takes less space than it did when it was unmounted.
func TestSweepReportsReleasedVolume(t *testing.T) {
	volumes := runtimetest.NewFakeVolumes(t.TempDir())
	var reported []string
	c := New(Config{
		LogDir:    t.TempDir(),
		NoticeDir: t.TempDir(),
		Volumes:   volumes,
		Networks:  runtimetest.NewFakeNetworks(t.TempDir()),
		Guard:     guard.NewClient(""), // a guard that doesn't answer
		Locks:     locks.New(),
		Runs:      noRuns{},
		Boottime:  func() time.Duration { return time.Hour },
		Log:       slog.New(slog.DiscardHandler),
		Unlocked:  func() {},
		Unmounted: func(_ context.Context, volume string) { reported = append(reported, volume) },
	})

	if _, err := volumes.Mount(t.Context(), runtime.VolumeSpec{ID: "v", SizeMiB: 16}); err != nil {
		t.Fatal(err)
	}
	release := volumes.Hold("v")
	if err := volumes.Unmount(t.Context(), "v"); err != nil {
		t.Fatal(err)
	}
	c.sweepLeftovers(t.Context())

	release()
	c.sweepLeftovers(t.Context())
	c.sweepLeftovers(t.Context())
	if len(reported) != 1 {
		t.Errorf("reported %v, want the volume once", reported)
	}
}
