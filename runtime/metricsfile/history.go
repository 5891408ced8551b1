package metricsfile

import (
	"cmp"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"time"

	"berth/model/jobmetrics"
)

// History is what's known when a job's attempt starts: the metrics of the earlier attempts, and which files are already
// there. It lets a curve survive a restart even if the program deletes or overwrites its logs. It can be encoded as
// JSON. The zero value treats all files as new.
type History struct {
	// Start is when the attempt started. Older files are from earlier attempts, the upload or a setup.
	Start time.Time `json:"start"`
	// Ends has the files that the attempt might append to, by name.
	Ends map[string]fileEnd `json:"ends,omitempty"`

	Logged     []track `json:"logged,omitempty"`     // from the framework's logs
	Reported   []track `json:"reported,omitempty"`   // from the metrics files
	Checkpoint int     `json:"checkpoint,omitempty"` // the step of the Trainer's latest checkpoint

	// IsRerun is set if the metrics are those of a job that had succeeded. The attempt may have other settings or
	// inputs, so the metrics that it doesn't log aren't carried over (see withoutStale).
	IsRerun bool `json:"is_rerun,omitempty"`
}

// fileEnd describes how a file ended when the attempt started.
type fileEnd struct {
	Size     int64     `json:"size"`
	Modified time.Time `json:"modified"`
	Checksum uint32    `json:"checksum"` // see checksumBefore
}

// HasMetrics reports whether an earlier attempt had any metrics.
func (h *History) HasMetrics() bool { return len(h.Logged)+len(h.Reported) > 0 }

// Validate checks a decoded History, which may have come from another node.
func (h *History) Validate() error {
	if max(len(h.Logged), len(h.Reported)) > jobmetrics.MaxMetrics {
		return errors.New("too many metrics")
	}

	for _, t := range slices.Concat(h.Logged, h.Reported) {
		if max(len(t.Name), len(t.SharedName)) > jobmetrics.MaxName || len(t.Text) > jobmetrics.MaxText+len("…") {
			return errors.New("text is too long")
		}
		if t.Curve != nil && !isValidCurve(t.Curve) {
			return errors.New("invalid curve")
		}
	}
	return nil
}

func isValidCurve(c *jobmetrics.Curve) bool {
	validAxis := c.Axis == "" || slices.Contains(axisKeys, c.Axis)
	validPoints := len(c.Steps) > 0 && len(c.Steps) == len(c.Values) && slices.IsSorted(c.Steps)
	return validAxis && validPoints && len(c.Restarts) <= jobmetrics.MaxRestarts
}

// Changed returns the files that the attempt has written to.
func (h *History) Changed(files []File) []File {
	return slices.DeleteFunc(slices.Clone(files), func(file File) bool {
		// Where possible, don't rely on the start time. The file may be from a machine whose clock is ahead.
		if end, known := h.Ends[file.Name]; known {
			return file.Size == end.Size && file.Modified.Equal(end.Modified)
		}
		return !file.IsNeverUploaded && !file.Modified.After(h.Start)
	})
}

// Summarize returns the metrics of all attempts so far. files are the job's files, with the metrics files in ascending
// order of precedence. finished says whether the job's processes have ended.
func (h *History) Summarize(files []File, finished bool) (jobmetrics.Summary, Restart) {
	current := &attempt{history: h, finished: finished}
	current.read(h.Changed(files))
	logged, reported, restart := h.joinWith(current, files)

	current.addProblem(describeRuns(logged))

	logged, complete := withinLimits(logged)
	tracks := withUniqueNames(logged)

	// A value in a metrics file overrides the logged metric with the same name.
	for _, t := range reported {
		i := slices.IndexFunc(tracks, func(other track) bool { return other.Name == t.Name })
		if i >= 0 {
			tracks[i].override(t)
		} else {
			t.Source = "metrics files" // a source of their own, so that the logs can't crowd them out
			tracks = append(tracks, t)
		}
	}

	return summaryOf(tracks, current.problems, current.incomplete || !complete), restart
}

// joinWith returns the history's tracks continued by those of the current attempt, and whether training resumed.
// files are all of the job's files.
func (h *History) joinWith(current *attempt, files []File) (logged, reported []track, restart Restart) {
	logged, reported = h.Logged, h.Reported
	if h.IsRerun {
		metricsFiles := len(ofFormat(files, formatJSON))
		logged = withoutStale(logged, current.logged, len(files)-metricsFiles)
		reported = withoutStale(reported, current.reported, metricsFiles)
	}

	hasCheckpoint := current.firstCheckpoint > 0
	j := &joiner{repeatsCheckpoint: hasCheckpoint && current.firstCheckpoint <= h.Checkpoint}
	logged = j.join(logged, current.logged)
	markSuperseded(logged)
	reported = j.join(reported, current.reported)
	return logged, reported, j.restart()
}

// withoutStale returns the earlier tracks that still apply to a rerun: those that it has logged too. If it has logged
// nothing and some files are left, they all do, because the program may have found its work done.
func withoutStale(earlier, current []track, fileCount int) []track {
	if len(current) == 0 && fileCount > 0 {
		return earlier
	}

	logged := sourcesByName(current)
	return slices.DeleteFunc(slices.Clone(earlier), func(t track) bool { return len(logged[t.Name]) == 0 })
}

// Next returns the history for the job's next attempt, which starts now. files are as for Summarize. Pass them to
// the result's AddExisting too.
func (h *History) Next(files []File, now time.Time) History {
	current := &attempt{history: h, finished: true}
	current.read(h.Changed(files))
	logged, reported, _ := h.joinWith(current, files)

	next := History{Start: now, Checkpoint: cmp.Or(current.lastCheckpoint, h.Checkpoint)}
	next.IsRerun = h.IsRerun && len(current.logged)+len(current.reported) == 0 // interrupted before it logged anything
	next.Logged, _ = withinLimits(logged)
	next.Reported, _ = withinLimits(reported)
	return next
}

// AddExisting records files that are there before the attempt starts, so that only what it adds to them is read. It
// ignores the names that it already knows.
func (h *History) AddExisting(files []File) {
	if h.Ends == nil {
		h.Ends = map[string]fileEnd{}
	}

	existing := slices.Concat(
		ofFormat(files, formatJSON),
		newest(ofFormat(files, formatEvents), maxLogs),
		newest(ofFormat(files, formatTrainerState), maxLogs),
		newest(csvLogs(files), maxLogs),
	)
	for _, file := range existing {
		if _, known := h.Ends[file.Name]; known {
			continue
		}

		in, err := file.Open()
		if err != nil {
			continue
		}
		h.Ends[file.Name] = fileEnd{Size: file.Size, Modified: file.Modified, Checksum: checksumBefore(in, file.Size)}
		_ = in.Close() // nothing was written
	}
}

// startOfNewPart returns the offset at which the attempt began to append to a file, or 0 if it wrote the whole file.
func (h *History) startOfNewPart(file File, in io.ReaderAt) int64 {
	end := h.Ends[file.Name]
	grew := end.Size > 0 && file.Size > end.Size
	if grew && checksumBefore(in, end.Size) == end.Checksum {
		return end.Size
	}
	return 0
}

// checksumBefore returns a checksum of the last few lines before offset.
func checksumBefore(in io.ReaderAt, offset int64) uint32 {
	const checkedBytes = 4096
	data := make([]byte, min(offset, checkedBytes))
	n, _ := in.ReadAt(data, offset-int64(len(data))) // a short read gives a different checksum
	return crc32.Checksum(data[:n], castagnoli)
}
