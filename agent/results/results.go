// Package results summarizes each run's metrics and result files. While the run's disk is mounted, it reads the disk.
// When the run finishes, it saves the summary next to the log, and the two are deleted together. Requests therefore
// never mount a disk, and job metrics stay out of the replicated state.
package results

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"berth/model/jobmetrics"
	"berth/runtime"
	"berth/runtime/metricsfile"
	"berth/runtime/outputs"
)

const (
	maxCountedFiles = 1000
	// maxReaders limits the runs that requests read at the same time, and maxWait limits the wait for a free reader.
	// After maxWait, a request gets the previous summary.
	maxReaders = 2
	maxWait    = 2 * time.Second
)

// Store has the summaries of the runs of one host. All methods are safe for concurrent use.
type Store struct {
	logPath     func(run string) string
	startedOver func(run, after string)

	// These semaphores limit how many runs' files are read at once. Files that take seconds to read have their own, so
	// that they don't delay the end of other jobs.
	readers     chan struct{} // for Get and CheckRestart
	savers      chan struct{} // for Save and Begin
	largeSavers chan struct{} // for Save and Begin, if the files are large

	mu   sync.Mutex
	live map[string]snapshot // by run
}

// New returns a Store. logPath returns the path of a run's log. startedOver is called, possibly more than once, when a
// run turns out to have started its job's training over after a point such as "step 700".
func New(logPath func(run string) string, startedOver func(run, after string)) *Store {
	return &Store{
		logPath:     logPath,
		startedOver: startedOver,
		readers:     make(chan struct{}, maxReaders),
		savers:      make(chan struct{}, maxReaders),
		largeSavers: make(chan struct{}, 1),
		live:        map[string]snapshot{},
	}
}

// Get returns the summaries of the runs that have results. volumes says where the runs' disks are mounted, if they are.
func (s *Store) Get(
	ctx context.Context, request jobmetrics.Request, volumes map[string]string,
) (found []jobmetrics.Summary) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()

	for _, run := range request.Runs {
		var summary jobmetrics.Summary
		if volume, live := volumes[run]; live {
			summary = withFiles(s.readLive(ctx, run, volume), volume).WithCurve(request.Curve)
		}

		// The saved summary is read last, because the run may have ended in the meantime.
		saved, err := metricsfile.Load(s.logPath(run)+metricsfile.Suffix, request.Curve)
		if err == nil {
			summary = saved
			s.Forget(run)
		} else if !errors.Is(err, fs.ErrNotExist) {
			summary.Problem = "node can't read the run's saved metrics, but the original metrics file is still in the job's results"
		}

		summary.Run = run
		if !summary.IsEmpty() {
			found = append(found, summary)
		}
	}
	return found
}

// Save stores the summary of a run whose processes have ended. volume is where its disk is mounted.
func (s *Store) Save(run, volume string) error {
	found := scan(volume)
	release, err := s.waitForSaver(context.Background(), found) // there's no other chance to read the files
	if err != nil {
		return err
	}
	defer release()

	summary, restart := found.summarize(true /* finished */)
	if restart.StartedOverAfter != "" && !s.IsSettled(run) {
		s.startedOver(run, restart.StartedOverAfter)
	}

	summary = withSearchNotice(summary, found.skipsFiles())
	summary = withFiles(summary, volume)
	if summary.IsEmpty() {
		return nil
	}
	return metricsfile.Save(s.logPath(run)+metricsfile.Suffix, summary)
}

// waitForSaver acquires s.savers, or s.largeSavers if there's a lot to read. The caller must call release once it has
// read the files.
func (s *Store) waitForSaver(ctx context.Context, found *sources) (release func(), err error) {
	savers := s.savers
	if found.bytesToRead() > metricsfile.ChunkBytes {
		savers = s.largeSavers
	}

	select {
	case savers <- struct{}{}:
		return func() { <-savers }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// IsSaved reports whether Save has stored a summary of the run.
func (s *Store) IsSaved(run string) bool {
	_, err := os.Stat(s.logPath(run) + metricsfile.Suffix)
	return err == nil
}

// Forget frees the memory for a run whose disk isn't mounted any more.
func (s *Store) Forget(run string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.live, run)
}

// withFiles returns the summary with the entries of the results directory. volume is where the run's disk is mounted.
func withFiles(s jobmetrics.Summary, volume string) jobmetrics.Summary {
	// #nosec G304 -- containers can't replace the directory, because its parent belongs to the host
	dir, err := os.Open(filepath.Join(volume, runtime.DiskResults))
	if err != nil {
		return s
	}
	defer dir.Close()

	entries, _ := dir.ReadDir(maxCountedFiles) // after an error, the entries before the error are shown
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	s.FileCount = len(entries)
	_, s.HasCollected = outputs.Declared(volume)

	for _, entry := range entries[:min(len(entries), jobmetrics.MaxFiles)] {
		if info, err := entry.Info(); err == nil {
			s.Files = append(s.Files, resultFile(info))
		}
	}
	return s
}

func resultFile(info fs.FileInfo) jobmetrics.ResultFile {
	return jobmetrics.ResultFile{Name: strings.ToValidUTF8(info.Name(), "?"), Size: info.Size(), IsDir: info.IsDir()}
}
