package results

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"berth/model"
	"berth/model/jobmetrics"
	"berth/runtime"
	"berth/runtime/metricsfile"
	"berth/runtime/tenantfiles"
)

// maxHistoryBytes is several times the size of the largest history.
const maxHistoryBytes = 8 << 20

// history records the metrics of a job's earlier attempts, and which files existed before the current attempt. It's
// stored in the file runtime.DiskMetrics on the job's volume, so that it's moved, backed up and restored together with
// the files that it describes.
type history struct {
	// Job is the ID of the job that the metrics belong to. It's needed because another job can take over the volume.
	// It's empty for a task in an array, because a task's volume is never taken over and its ID changes with its
	// owner.
	Job string `json:"job,omitempty"`
	places
	metricsfile.History
}

// loadHistory returns the history on a mounted volume. If the history is missing or damaged, it returns the zero
// value, which makes all files count as written by the current attempt.
func loadHistory(volume string) (h history) {
	data, err := tenantfiles.ReadFile(volume, runtime.DiskMetrics, maxHistoryBytes)
	if err != nil {
		return history{}
	}
	if err := json.Unmarshal(data, &h); err != nil {
		return history{}
	}

	validPlaces := h.WorkDir == "" || strings.HasPrefix(path.Join(h.WorkDir, h.ResultsDir)+"/", runtime.DiskData+"/")
	if !validPlaces || h.Validate() != nil {
		return history{}
	}
	return h
}

// save replaces the history on a volume. It doesn't sync the file, because that would slow down the start of every job,
// and a lost history costs only some points of a chart.
func (h *history) save(volume string) error {
	data, err := json.Marshal(h)
	if err != nil {
		return err
	}

	name := filepath.Join(volume, runtime.DiskMetrics)
	temporary := name + ".tmp"
	if err := os.WriteFile(temporary, data, 0o600); err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	return os.Rename(temporary, name)
}

// Begin updates the history for a new attempt of a job. Call it once the job's uploaded files are in place. volume is
// where the job's volume is mounted, and code is the node's shared copy of the uploaded files, or "" if there is none.
//
// It does no harm to call Begin again if the attempt didn't start.
func (s *Store) Begin(ctx context.Context, job *model.Assignment, volume, code string) error {
	s.Forget(job.Run) // an offline node restarts a job within the same run

	next := history{Job: job.Instance, places: placesOf(&job.Spec)}
	if _, _, isTask := model.SplitTaskRef(job.Instance); isTask {
		next.Job = ""
	}

	// If this job has run on the volume before, carry its metrics over to the new attempt.
	earlier := scan(volume)
	hasEarlierAttempt := !earlier.history.Start.IsZero() && earlier.history.Job == next.Job
	if hasEarlierAttempt {
		release, err := s.waitForSaver(ctx, earlier)
		if err != nil {
			return err
		}
		next.History = earlier.history.Next(earlier.files, time.Now())
		next.IsRerun = next.IsRerun || job.IsRerun
		release()
	} else {
		next.Start = time.Now()
	}

	// Record the files that already exist, so that they aren't mistaken for the new attempt's.
	existing := earlier.search
	if next.places != earlier.history.places {
		existing = findFiles(volume, next.places)
	}
	next.AddExisting(existing.files)
	next.AddExisting(existing.twins) // they outlast the originals if the job replaces those
	if code != "" {
		next.AddExisting(findInCode(code, next.places))
	}
	return next.save(volume)
}

func placesOf(spec *model.RunSpec) places {
	p := places{ResultsDir: spec.ResultsDir}
	if spec.DataDir() != "" {
		p.WorkDir = path.Join(runtime.DiskData, strings.TrimPrefix(spec.StartDir(), spec.DataDir()))
	}
	return p
}

// sources is everything on a volume that the job's metrics are read from.
type sources struct {
	history history
	*search
	bytesRead int64 // by summarize
}

// scan finds the sources on a mounted volume, without reading the job's files.
func scan(volume string) *sources {
	h := loadHistory(volume)
	return &sources{history: h, search: findFiles(volume, h.places)}
}

// version returns a number that changes whenever the summary may have.
func (s *sources) version() uint64 {
	hash := fnv.New64a()
	_, _ = fmt.Fprintln(hash, s.history.Start.UnixNano(), s.problems) // a hash never fails
	for _, file := range s.files {
		_, _ = fmt.Fprintln(hash, file.Name, file.Size, file.Modified.UnixNano())
	}
	return hash.Sum64()
}

// bytesToRead estimates the most that summarize will read.
func (s *sources) bytesToRead() int64 {
	return metricsfile.MaxBytesRead(s.history.Changed(s.files))
}

func (s *sources) summarize(finished bool) (jobmetrics.Summary, metricsfile.Restart) {
	var files []metricsfile.File
	for _, file := range s.files {
		files = append(files, counted(file, &s.bytesRead))
	}

	summary, restart := s.history.Summarize(files, finished)
	for _, problem := range s.problems {
		summary.AddProblem(problem)
	}
	return summary, restart
}

// skipsFiles reports whether the job has so many files that a log may have been missed.
func (s *sources) skipsFiles() bool {
	return s.isCutShort || metricsfile.SkipsCSVFiles(s.history.Changed(s.files))
}

// withSearchNotice explains a summary that has no metrics, if files were skipped. A job that has metrics isn't warned,
// because the skipped files are most likely its dataset.
func withSearchNotice(s jobmetrics.Summary, skipsFiles bool) jobmetrics.Summary {
	if skipsFiles && len(s.Metrics) == 0 {
		s.AddProblem("found no metrics, but the job has too many files to search them all. " +
			"If it writes logs, keep them in a top-level directory of their own, such as logs/")
	}
	return s
}

// counted returns a copy of file that adds the number of bytes read from it to *total.
func counted(file metricsfile.File, total *int64) metricsfile.File {
	open := file.Open
	file.Open = func() (metricsfile.Reader, error) {
		in, err := open()
		return countingReader{in, total}, err
	}
	return file
}

type countingReader struct {
	metricsfile.Reader
	total *int64
}

func (r countingReader) ReadAt(buffer []byte, offset int64) (int, error) {
	n, err := r.Reader.ReadAt(buffer, offset)
	*r.total += int64(n)
	return n, err
}
