package samples

import (
	"context"
	"slices"
	"sync"
	"time"

	"berth/internal/retry"
	"berth/model"
)

// A run keeps writing files if it has written in at least busyMinutes of the last watchedMinutes. Autosave doesn't get
// there: JupyterLab's default is every two minutes.
const (
	watchedMinutes = 15
	busyMinutes    = 12
)

// fileWrites records when a run has written to files other than logs.
type fileWrites struct {
	stop context.CancelFunc

	mu    sync.Mutex
	times []time.Time // those of the last watchedMinutes, at most one for each Interval
}

func (w *fileWrites) add(at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.times = slices.DeleteFunc(w.times, func(t time.Time) bool { return at.Sub(t) > watchedMinutes*time.Minute })
	w.times = append(w.times, at)
}

// startWatchingFiles starts recording a run's writes for KeepsWritingFiles, unless that's under way or of no use.
func (m *Meter) startWatchingFiles(ctx context.Context, a *model.Assignment) {
	hasOtherRules := a.Kind == model.KindJob || a.Spec.IsService()
	if _, watched := m.fileWrites.Load(a.Run); watched || hasOtherRules || len(a.Devices) == 0 {
		return
	}

	ctx, stop := context.WithCancel(ctx)
	writes := &fileWrites{stop: stop}
	m.fileWrites.Store(a.Run, writes)

	// Nothing waits for this goroutine, because a share that hangs can block it.
	go m.watchFiles(ctx, a.Run, writes)
}

func (m *Meter) stopWatchingFiles(run string) {
	if writes, watched := m.fileWrites.LoadAndDelete(run); watched {
		writes.(*fileWrites).stop()
	}
}

// watchFiles records a run's writes until ctx is done. After each one it takes a break, so that watching doesn't slow
// down a program that writes a lot.
func (m *Meter) watchFiles(ctx context.Context, run string, writes *fileWrites) {
	for ctx.Err() == nil {
		if err := m.cfg.AwaitFileWrite(ctx, run); err == nil {
			writes.add(time.Now())
			retry.Sleep(ctx, Interval, nil)
		} else if ctx.Err() == nil {
			m.cfg.Log.Debug("failed to watch a container's files", "run", run, "error", err)
			m.countAnyWrite(ctx, run, writes)
		}
	}
}

// countAnyWrite waits for an Interval, and records a write if the run has written to any file in that time, even a log.
// It's for runs whose files can't be watched, since stopping somebody's work is worse than keeping an idle run.
func (m *Meter) countAnyWrite(ctx context.Context, run string, writes *fileWrites) {
	before, beforeErr := m.cfg.Usage(ctx, run)
	retry.Sleep(ctx, Interval, nil)
	after, afterErr := m.cfg.Usage(ctx, run)
	if beforeErr == nil && afterErr == nil && after.Written > before.Written {
		writes.add(time.Now())
	}
}

// KeepsWritingFiles reports whether a run has written to files, other than logs, in nearly every minute of the last
// quarter of an hour. If maxSpan is shorter, it looks back only that far. It returns false for
// jobs, services and runs without GPUs.
func (m *Meter) KeepsWritingFiles(run string, maxSpan time.Duration) bool {
	stored, watched := m.fileWrites.Load(run)
	if !watched {
		return false
	}
	writes := stored.(*fileWrites)
	writes.mu.Lock()
	defer writes.mu.Unlock()

	minutes := min(max(int(maxSpan/time.Minute), 1), watchedMinutes)
	withWrites := map[int]bool{} // keyed by how many minutes ago
	for _, at := range writes.times {
		if ago := int(time.Since(at) / time.Minute); ago < minutes {
			withWrites[ago] = true
		}
	}
	return len(withWrites)*watchedMinutes >= minutes*busyMinutes
}
