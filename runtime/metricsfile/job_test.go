package metricsfile

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"path"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"berth/model/jobmetrics"
)

// job is a job's volume in memory. Its clock advances with each write.
type job struct {
	t         testing.TB
	now       time.Time
	files     map[string]File
	data      map[string][]byte
	history   History
	bytesRead int64
}

func newJob(t testing.TB) *job {
	return &job{t: t, now: time.Unix(1e9, 0).UTC(), files: map[string]File{}, data: map[string][]byte{}}
}

func (j *job) write(name, data string) {
	j.data[name] = []byte(data)
	j.add(name, bytes.NewReader(j.data[name]), int64(len(data)))
}

func (j *job) append(name, data string) { j.write(name, string(j.data[name])+data) }

func (j *job) add(name string, in io.ReaderAt, size int64) {
	j.now = j.now.Add(time.Second)
	open := func() (Reader, error) { return countingReader{in, &j.bytesRead}, nil }
	j.files[name] = File{Name: path.Join("data", name), Size: size, Modified: j.now, Open: open}
}

// replay writes the files that an attempt of a real framework wrote. See testdata/record.py.
func (j *job) replay(attempt string) {
	j.t.Helper()
	dir := os.DirFS(path.Join("testdata", attempt))
	var names []string
	err := fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		j.t.Fatal(err)
	}

	// The frameworks wrote shorter names first: checkpoint-8 before checkpoint-12, and a directory's files before its
	// subdirectories.
	slices.SortStableFunc(names, func(a, b string) int { return len(a) - len(b) })
	for _, name := range names {
		data, err := fs.ReadFile(dir, name)
		if err != nil {
			j.t.Fatal(err)
		}
		j.write(name, string(data))
	}
}

func (j *job) list() (files []File) {
	for _, name := range slices.Sorted(maps.Keys(j.files)) {
		files = append(files, j.files[name])
	}
	return files
}

// restart starts the next attempt. The history goes through JSON, as it does on a volume.
func (j *job) restart() {
	j.t.Helper()
	j.now = j.now.Add(time.Second)
	next := j.history.Next(j.list(), j.now)
	next.AddExisting(j.list())

	encoded, err := json.Marshal(next)
	if err != nil {
		j.t.Fatal(err)
	}
	j.history = History{}
	if err := json.Unmarshal(encoded, &j.history); err != nil {
		j.t.Fatal(err)
	}
	if err := j.history.Validate(); err != nil {
		j.t.Fatal(err)
	}
}

func (j *job) summary() jobmetrics.Summary {
	s, _ := j.history.Summarize(j.list(), false)
	return s
}

// want checks the description of the metrics, and what is known about the restart.
func (j *job) want(metrics string, restart Restart) {
	j.t.Helper()
	s, gotRestart := j.history.Summarize(j.list(), false)
	if got := describe(s); got != metrics || gotRestart != restart || s.Problem != "" {
		j.t.Errorf("got  %s with %+v and the problem %q\nwant %s with %+v", got, gotRestart, s.Problem, metrics, restart)
	}
}

func metricOf(t testing.TB, s jobmetrics.Summary, name string) jobmetrics.Metric {
	t.Helper()
	i := slices.IndexFunc(s.Metrics, func(m jobmetrics.Metric) bool { return m.Name == name })
	if i < 0 {
		t.Fatalf("no metric %s in %.500s, with the problem %q", name, describe(s), s.Problem)
	}
	return s.Metrics[i]
}

type countingReader struct {
	in    io.ReaderAt
	count *int64
}

func (r countingReader) ReadAt(p []byte, offset int64) (int, error) {
	n, err := r.in.ReadAt(p, offset)
	*r.count += int64(n)
	return n, err
}

func (countingReader) Close() error { return nil }

// framed returns an event as a record of an event file.
func framed(event []byte) string {
	record := binary.LittleEndian.AppendUint64(nil, uint64(len(event)))
	record = binary.LittleEndian.AppendUint32(record, maskedChecksum(record))
	record = append(record, event...)
	return string(binary.LittleEndian.AppendUint32(record, maskedChecksum(event)))
}

func scalarEvent(tag string, step uint64, number float32) []byte {
	appendBytes := func(message []byte, field protowire.Number, data []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(message, field, protowire.BytesType), data)
	}

	entry := appendBytes(nil, valueTag, []byte(tag))
	entry = protowire.AppendTag(entry, valueFloat, protowire.Fixed32Type)
	entry = protowire.AppendFixed32(entry, math.Float32bits(number))

	event := protowire.AppendTag(nil, eventStep, protowire.VarintType)
	event = protowire.AppendVarint(event, step)
	return appendBytes(event, eventSummary, appendBytes(nil, summaryValue, entry))
}

// scalars returns an event file with the same number at each of the steps.
func scalars(tag string, number float32, steps ...uint64) (file string) {
	for _, step := range steps {
		file += framed(scalarEvent(tag, step, number))
	}
	return file
}
