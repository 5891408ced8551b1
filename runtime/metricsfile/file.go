package metricsfile

import (
	"cmp"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"berth/model/jobmetrics"
)

// File is a file that may have metrics.
type File struct {
	// Name is the file's path on its volume, such as "data/runs/log.csv".
	Name     string
	Size     int64
	Modified time.Time
	// Order is the file's position in the search that found it. The search gives each directory a turn, so most of a
	// large dataset's files come late.
	Order int
	// IsPrivate is set for a file that berth found outside the job's results.
	IsPrivate bool
	// IsNeverUploaded is set for a file that only the job can have created, however old it looks.
	IsNeverUploaded bool
	// Open opens the file. Its errors aren't shown, but those of ReadAt are, so they must not have paths of the host.
	Open func() (Reader, error)
}

// Reader is an open File.
type Reader interface {
	io.ReaderAt
	io.Closer
}

// MetricsFileNames are the names of the files that a job writes for berth. If both have a metric, the later one wins.
var MetricsFileNames = []string{"metrics.jsonl", "metrics.json"}

type format int

const (
	formatUnknown format = iota
	formatJSON           // a metrics file
	formatEvents
	formatTrainerState
	formatCSV
)

func formatOf(name string) format {
	base := path.Base(name)
	switch {
	case slices.Contains(MetricsFileNames, base):
		return formatJSON
	case strings.Contains(base, ".tfevents."):
		return formatEvents
	case base == "trainer_state.json":
		return formatTrainerState
	case path.Ext(base) == ".csv":
		return formatCSV
	}
	return formatUnknown
}

// IsLog reports whether a file with this name may be a training framework's log.
func IsLog(name string) bool {
	f := formatOf(name)
	return f != formatUnknown && f != formatJSON
}

// IsMetricsFile reports whether a path ends in one of MetricsFileNames.
func IsMetricsFile(name string) bool { return formatOf(name) == formatJSON }

// Limits on the files of each format. They're separate, so that the files of one format can't crowd out another's.
const (
	maxLogs = 64
	// maxCSVHeaders limits how many CSV files are checked for being logs. Most of a job's CSV files are data.
	maxCSVHeaders = 2000
)

// ofFormat returns the files that have a format, in their original order.
func ofFormat(files []File, f format) []File {
	return slices.DeleteFunc(slices.Clone(files), func(file File) bool { return formatOf(file.Name) != f })
}

// newest returns at most limit files, oldest first. It sorts files in place.
func newest(files []File, limit int) []File {
	slices.SortFunc(files, func(a, b File) int {
		return cmp.Or(a.Modified.Compare(b.Modified), cmp.Compare(a.Name, b.Name))
	})
	return files[max(0, len(files)-limit):]
}

// csvLogs returns the CSV files that are logs, oldest first.
func csvLogs(files []File) []File {
	return slices.DeleteFunc(likelyLogs(ofFormat(files, formatCSV)), func(file File) bool {
		in, err := file.Open()
		if err != nil {
			return true
		}
		defer in.Close()

		columns, _ := readHeader(in)
		return columns == nil
	})
}

// likelyLogs picks at most maxCSVHeaders of the CSV files, and returns them oldest first. Half of the picks are the
// newest files, so that a dataset that came with the job can't crowd out the logs. The other half are the files that
// were found first, so that a dataset that the job is writing can't either.
func likelyLogs(files []File) []File {
	const half = maxCSVHeaders / 2
	recent := newest(files, half)
	older := files[:len(files)-len(recent)]

	slices.SortStableFunc(older, func(a, b File) int { return cmp.Compare(a.Order, b.Order) })
	return newest(slices.Concat(older[:min(len(older), half)], recent), maxCSVHeaders)
}

// SkipsCSVFiles reports whether there are too many CSV files to check all of them for being logs.
func SkipsCSVFiles(files []File) bool { return len(ofFormat(files, formatCSV)) > maxCSVHeaders }

// fairShare returns how many bytes to read from each file at most, so that no more than total bytes are read from all of
// them. Small files are read in full, however large the others are.
func fairShare(files []File, total int64) int64 {
	var sizes []int64
	for _, file := range files {
		sizes = append(sizes, file.Size)
	}
	slices.Sort(sizes)

	// Going from small to large, read each file in full while it's within an equal share of what's left.
	left := total
	for i, size := range sizes {
		share := left / int64(len(sizes)-i)
		if size > share {
			return share
		}
		left -= size
	}
	return total
}

// MaxBytesRead returns about how many bytes it takes at most to summarize the files.
func MaxBytesRead(files []File) (total int64) {
	byFormat := map[format]int64{}
	for _, file := range files {
		byFormat[formatOf(file.Name)] += min(file.Size, MaxBytes)
	}

	return min(byFormat[formatJSON], MaxBytes) + min(byFormat[formatEvents], MaxBytes) +
		min(byFormat[formatTrainerState], maxTrainerBytes) + min(byFormat[formatCSV], maxCSVBytes)
}

// contents holds the metrics that were read from one file, and how to interpret them.
type contents struct {
	metrics []jobmetrics.Metric
	problem string

	isIncomplete bool // some metrics were left out, because there were too many or their names were too long
	isTorn       bool // part of the file is missing or invalid
	isAppended   bool // the metrics are from the part of the file that the current attempt appended
	// isCumulative is set if the file is rewritten with its whole history each time. After a restart, such a file begins
	// at the first step even if training resumed.
	isCumulative bool
}
