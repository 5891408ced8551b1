// Package metricsfile summarizes the JSON that a job writes to $BERTH_RESULTS/metrics.json. The file is untrusted, so
// time, memory and summary size are bounded regardless of its contents.
package metricsfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"berth/internal/words"
	"berth/model/jobmetrics"
)

// Of a file with more than MaxBytes, Read takes the end, and evenly spaced samples of the rest.
const (
	MaxBytes   = 16 << 20
	endBytes   = MaxBytes / 2
	samples    = 128
	sampleSize = (MaxBytes - endBytes) / samples
)

// Parse returns the summary of a finished metrics.json.
func Parse(text []byte) jobmetrics.Summary {
	return Read("metrics.json", bytes.NewReader(text), int64(len(text)), true)
}

// Read returns the summary of a file with JSON objects. name is for messages. Unless isFinished is set, the job may
// still write the file, so an incomplete last object isn't a problem.
func Read(name string, file io.ReaderAt, size int64, isFinished bool) jobmetrics.Summary {
	p := &parser{table: newTable()}
	read := p.readAll
	if size > MaxBytes {
		read = p.readSamples
	}
	if err := read(file, size); err != nil {
		return jobmetrics.Summary{Problem: fmt.Sprintf("can't read %s: %v", name, err)}
	}
	s := jobmetrics.Summary{Metrics: p.table.metrics()}
	switch {
	case size > MaxBytes && len(s.Metrics) == 0:
		s.AddProblem(fmt.Sprintf("%s is larger than %s and isn't in JSON Lines format. Write one JSON object per line", name, words.Bytes(MaxBytes)))
	case size > MaxBytes:
		s.AddProblem(fmt.Sprintf("%s is larger than %s, so the charts show a sample", name, words.Bytes(MaxBytes)))
	case p.badLines > 0 && len(s.Metrics) == 0:
		s.AddProblem(fmt.Sprintf(`invalid JSON on line %d of %s. Write a single object like {"loss": 0.3}, or one object per line`, p.firstBadLine, name))
	case p.badLines > 0:
		s.AddProblem(fmt.Sprintf("skipped lines in %s that aren't JSON objects (first on line %d)", name, p.firstBadLine))
	case p.isTruncated && isFinished:
		s.AddProblem("skipped an incomplete JSON object at the end of " + name)
	}
	if p.table.isIncomplete {
		s.AddProblem(fmt.Sprintf("showing only the first %d keys in %s (max key length %d bytes)", jobmetrics.MaxMetrics, name, jobmetrics.MaxName))
	}
	return s
}

func (p *parser) readAll(file io.ReaderAt, size int64) error {
	text, err := readPart(file, 0, size)
	p.parseLines(bytes.TrimPrefix(text, []byte("\xef\xbb\xbf"))) // byte order mark
	return err
}

func (p *parser) readSamples(file io.ReaderAt, size int64) error {
	distance := (size - endBytes) / samples
	for i := range int64(samples + 1) {
		offset, length := i*distance, int64(sampleSize)
		if i == samples {
			offset, length = size-endBytes, endBytes
		}
		text, err := readPart(file, offset, length)
		if err != nil {
			return err
		}
		if i > 0 {
			gapStart, gapEnd := (i-1)*distance+sampleSize, i*distance // the unread bytes before this part
			// skip estimates the number of unread values: it multiplies the counts so far by this factor.
			p.table.skip(float64(gapEnd) / float64(gapStart))
			_, text, _ = bytes.Cut(text, []byte("\n{")) // the part begins somewhere in a line
			text = append([]byte("{"), text...)
		}
		p.parseLines(text)
	}
	return nil
}

// readPart returns fewer bytes if the file has become shorter.
func readPart(file io.ReaderAt, offset, length int64) ([]byte, error) {
	text := make([]byte, length)
	n, err := file.ReadAt(text, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return text[:n], err
}
