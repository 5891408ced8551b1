// Package results summarizes each run's $BERTH_RESULTS directory. While the run's disk is mounted, it reads the disk.
// When the run finishes, it saves the summary next to the log, and the two are deleted together. Requests therefore
// never mount a disk, and job metrics stay out of the replicated state.
package results

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"berth/model/jobmetrics"
	"berth/runtime/metricsfile"
	"berth/runtime/tenantfiles"
)

// metricFiles are the names of the files with metrics. The values of the later file win.
var metricFiles = []string{"metrics.jsonl", "metrics.json"}

const (
	maxCountedFiles = 1000
	// bytesPerSecond limits the work for a run whose files change all the time: a large file is read less often.
	bytesPerSecond = 512 << 10
	// maxReaders limits the files that requests read at the same time, and maxWait limits the wait for a free reader.
	// After maxWait, a request gets the previous summary.
	maxReaders = 2
	maxWait    = 2 * time.Second
)

// Store has the summaries of the runs of one host. All methods are safe for concurrent use.
type Store struct {
	logPath func(run string) string
	readers chan struct{} // has a value for each request that reads
	savers  chan struct{} // has a value for each call of Save
	// largeSavers replaces savers for files that take seconds to read, so that they don't delay the end of other jobs.
	largeSavers chan struct{}

	mu   sync.Mutex
	live map[string]snapshot // by run
}

// snapshot has the metrics of a run that may still write.
type snapshot struct {
	summary jobmetrics.Summary
	version string    // sizes and times of the files
	expires time.Time // the files aren't read again before this time
}

// New returns a Store. logPath returns the path of a run's log.
func New(logPath func(run string) string) *Store {
	return &Store{logPath: logPath, readers: make(chan struct{}, maxReaders), savers: make(chan struct{}, maxReaders),
		largeSavers: make(chan struct{}, 1), live: map[string]snapshot{}}
}

// Get returns the summaries of the runs that have results. dirs has the directories of the runs whose disks are mounted.
func (s *Store) Get(ctx context.Context, request jobmetrics.Request, dirs map[string]string) (found []jobmetrics.Summary) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	for _, run := range request.Runs {
		var summary jobmetrics.Summary
		if dir, live := dirs[run]; live {
			summary = s.readLive(ctx, run, dir).WithCurve(request.Curve)
		}
		// The saved summary is read last, because the run may have ended in the meantime.
		if saved, err := metricsfile.Load(s.logPath(run)+metricsfile.Suffix, request.Curve); err == nil {
			summary = saved
			s.Forget(run)
		} else if !errors.Is(err, fs.ErrNotExist) {
			summary.Problem = "node can't read the run's saved metrics, but the original metrics file is still in the job's results"
		}
		if summary.Run = run; !summary.IsEmpty() {
			found = append(found, summary)
		}
	}
	return found
}

func (s *Store) readLive(ctx context.Context, run, dir string) jobmetrics.Summary {
	s.mu.Lock()
	known := s.live[run]
	s.mu.Unlock()
	if version, size := versionOf(dir); version != known.version && !time.Now().Before(known.expires) {
		select {
		case s.readers <- struct{}{}:
			summary := readMetrics(dir, false)
			<-s.readers
			if summary.IsEmpty() { // a job that replaces its file empties the file first
				summary = known.summary
			}
			known = snapshot{summary, version, time.Now().Add(time.Duration(size/bytesPerSecond) * time.Second)}
			s.mu.Lock()
			s.live[run] = known
			s.mu.Unlock()
		case <-ctx.Done():
		}
	}
	return withFiles(known.summary, dir)
}

// versionOf returns a text that changes with the metric files, and the number of bytes that reading the files takes.
func versionOf(dir string) (version string, size int64) {
	for _, name := range metricFiles {
		file, info, err := tenantfiles.Open(dir, name)
		if err != nil {
			version += fmt.Sprintln(explain(dir, name, err))
			continue
		}
		_ = file.Close() // nothing was written
		version += fmt.Sprintln(info.Size(), info.ModTime().UnixNano())
		size += min(info.Size(), metricsfile.MaxBytes)
	}
	return version, size
}

// Save stores the summary of a run whose processes have ended.
func (s *Store) Save(run, dir string) error {
	savers := s.savers
	if _, size := versionOf(dir); size > metricsfile.ChunkBytes {
		savers = s.largeSavers
	}
	savers <- struct{}{}
	defer func() { <-savers }()
	summary := withFiles(readMetrics(dir, true), dir)
	if summary.IsEmpty() {
		return nil
	}
	return metricsfile.Save(s.logPath(run)+metricsfile.Suffix, summary)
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

func readMetrics(dir string, finished bool) (all jobmetrics.Summary) {
	for _, name := range metricFiles {
		file, info, err := tenantfiles.Open(dir, name)
		if err != nil {
			all.Merge(jobmetrics.Summary{Problem: explain(dir, name, err)})
			continue
		}
		all.Merge(metricsfile.Read(name, pathless{file}, info.Size(), finished))
		_ = file.Close() // nothing was written
	}
	return all
}

// pathless removes the path of the host from the errors of a file.
type pathless struct{ file io.ReaderAt }

func (p pathless) ReadAt(buffer []byte, offset int64) (int, error) {
	n, err := p.file.ReadAt(buffer, offset)
	if cause := errors.Unwrap(err); cause != nil {
		return n, cause
	}
	return n, err
}

// explain says why a file can't be opened, without paths of the host. The result is empty if the file doesn't exist.
func explain(dir, name string, openErr error) string {
	info, err := os.Lstat(dir + "/" + name)
	switch {
	case err != nil:
		return ""
	case info.Mode()&fs.ModeSymlink != 0:
		return name + " is a symlink, but not a relative link to a file in $BERTH_RESULTS. Write metrics to a regular file"
	case !info.Mode().IsRegular():
		return name + " isn't a regular file. Write metrics to a file, not a directory or pipe"
	case errors.Is(openErr, fs.ErrNotExist): // the job has just created the file
		return ""
	}
	return "can't open " + name + " right now"
}

// withFiles returns the summary with the entries of the directory.
func withFiles(s jobmetrics.Summary, dir string) jobmetrics.Summary {
	file, err := os.Open(dir) // #nosec G304 -- containers can't replace the directory, because its parent belongs to the host
	if err != nil {
		return s
	}
	defer file.Close()
	entries, _ := file.ReadDir(maxCountedFiles) // after an error, the entries before the error are shown
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	s.FileCount = len(entries)
	for _, entry := range entries[:min(len(entries), jobmetrics.MaxFiles)] {
		if info, err := entry.Info(); err == nil {
			s.Files = append(s.Files, jobmetrics.ResultFile{Name: strings.ToValidUTF8(entry.Name(), "?"), Size: info.Size(), IsDir: info.IsDir()})
		}
	}
	return s
}
