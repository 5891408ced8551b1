package results

import (
	"context"
	"time"

	"berth/model/jobmetrics"
	"berth/runtime/metricsfile"
)

// This file reads the metrics of the runs that may still write them.

const (
	// bytesPerSecond limits the work for a run whose files change all the time: large files are read less often.
	bytesPerSecond = 512 << 10
	// bytesPerTurn converts the work of searching for files, which is counted in turns (see walk.go), to the number of
	// bytes that could be read in the same time.
	bytesPerTurn = 1024
)

// snapshot is what was last read from a run's volume.
type snapshot struct {
	summary jobmetrics.Summary
	restart metricsfile.Restart
	version uint64    // see sources.version
	expires time.Time // the volume isn't read again before this time

	// skipsFiles is set if the job has too many files to search them all. It isn't part of summary, because a read
	// that finds nothing leaves summary as it was.
	skipsFiles bool

	// isSettled is set once it's known whether the run started training over.
	isSettled bool
}

// readLive returns a run's current metrics. It returns the previous ones if it's too soon to read them again, or if no
// reader becomes free before ctx is done.
func (s *Store) readLive(ctx context.Context, run, volume string) jobmetrics.Summary {
	known := s.snapshotOf(run)
	if time.Now().Before(known.expires) {
		return known.shown()
	}

	select {
	case s.readers <- struct{}{}:
		defer func() { <-s.readers }()
	case <-ctx.Done():
		return known.shown()
	}

	// Another request may have read the run while this one waited.
	known = s.snapshotOf(run)
	if time.Now().Before(known.expires) {
		return known.shown()
	}

	latest := known.refreshed(volume)
	s.mu.Lock()
	s.live[run] = latest
	s.mu.Unlock()

	if !known.isSettled && latest.restart.StartedOverAfter != "" {
		s.startedOver(run, latest.restart.StartedOverAfter)
	}
	return latest.shown()
}

// shown returns the summary as users see it, with a notice if the search may have missed the job's metrics.
func (known snapshot) shown() jobmetrics.Summary {
	return withSearchNotice(known.summary, known.skipsFiles)
}

func (s *Store) snapshotOf(run string) snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.live[run]
}

// refreshed returns the snapshot, updated from the volume if any of its files have changed.
func (known snapshot) refreshed(volume string) snapshot {
	found := scan(volume)
	cost := int64(found.turns) * bytesPerTurn

	if version := found.version(); version != known.version {
		summary, restart := found.summarize(false /* finished */)
		if !summary.IsEmpty() { // a job that replaces its file empties the file first
			known.summary = summary
		}
		known.restart = restart
		known.version = version
		cost += found.bytesRead
	}

	known.skipsFiles = found.skipsFiles()

	// Whether the run started over is settled once its metrics show it, or if there was no earlier training to resume.
	hasAnswer := known.restart != metricsfile.Restart{} || !found.history.HasMetrics()
	known.isSettled = known.isSettled || hasAnswer

	// The more work this read took, the longer to wait before the next one.
	known.expires = time.Now().Add(time.Duration(cost/bytesPerSecond) * time.Second)
	return known
}

// IsSettled reports whether the Store has finished working out if a run started its job's training over.
func (s *Store) IsSettled(run string) bool { return s.snapshotOf(run).isSettled }

// CheckRestart finds out whether a run has started its job's training over, even if nobody asks for its metrics. volume
// is where its disk is mounted.
func (s *Store) CheckRestart(ctx context.Context, run, volume string) {
	if h := loadHistory(volume); h.HasMetrics() {
		s.readLive(ctx, run, volume)
		return
	}

	// There are no earlier metrics, as in a first attempt, so the run can't have started over.
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.live[run]
	known.isSettled = true
	s.live[run] = known
}
