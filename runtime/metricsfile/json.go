package metricsfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"berth/internal/words"
	"berth/model/jobmetrics"
)

// MaxBytes is the most that's read from a job's metrics files together, and from its event files together. Up to this
// size, every value is considered, so no spike is lost. From a larger metrics file, the end and evenly spaced samples
// of the rest are read.
const MaxBytes = 256 << 20

// ChunkBytes is how much of a file is in memory at once, and therefore the size limit for one JSON object.
const ChunkBytes = 16 << 20

// samples is the number of samples taken from a file that's larger than MaxBytes.
const samples = 128

// limits says how much of a file to read, and how much of it to hold in memory.
type limits struct{ file, chunk int64 }

// Parse returns the summary of a finished metrics.json.
func Parse(text []byte) jobmetrics.Summary {
	const finished = true
	found := limits{MaxBytes, ChunkBytes}.readJSON("metrics.json", bytes.NewReader(text), int64(len(text)), finished)
	return found.summary()
}

// readJSON reads a file of JSON objects. name is used in messages. Unless finished is set, the job may still be writing
// the file, so an incomplete last object isn't reported as a problem.
func (l limits) readJSON(name string, file io.ReaderAt, size int64, finished bool) contents {
	r := &reader{
		parser: parser{table: newTable()},
		file:   file,
		buffer: make([]byte, min(size, l.chunk)),
	}

	var err error
	sampled := size > l.file
	if sampled {
		err = r.readSamples(size, l.file/2)
	} else {
		err = r.readRange(0, size)
	}
	if err != nil {
		return contents{problem: fmt.Sprintf("can't read %s: %v", name, err)}
	}

	found := r.table.contents()
	found.isCumulative = r.hasLists
	found.isTorn = r.truncated || r.badLines > 0

	noMetrics := len(found.metrics) == 0
	switch {
	case r.hasHugeObject || (sampled && noMetrics):
		found.problem = fmt.Sprintf(
			"%s is larger than %s and isn't in JSON Lines format. Write one JSON object per line",
			name, words.Bytes(l.chunk))
	case sampled:
		found.problem = fmt.Sprintf(
			"%s is larger than %s, so the charts show a sample and can miss spikes. Log less often",
			name, words.Bytes(l.file))
	case r.badLines > 0 && noMetrics:
		found.problem = fmt.Sprintf(
			`invalid JSON on line %d of %s. Write a single object like {"loss": 0.3}, or one object per line`,
			r.firstBadLine, name)
	case r.badLines > 0:
		found.problem = fmt.Sprintf("skipped lines in %s that aren't JSON objects (first on line %d)",
			name, r.firstBadLine)
	case r.truncated && finished:
		found.problem = "skipped an incomplete JSON object at the end of " + name
	}
	return found
}

// reader feeds a file to its parser, one chunk at a time.
type reader struct {
	parser
	file          io.ReaderAt
	buffer        []byte
	hasHugeObject bool // whether a chunk had no line that starts an object, so an object may not have fit in it
}

// byteOrderMark starts some text files from Windows.
var byteOrderMark = []byte("\xef\xbb\xbf")

// objectStart matches the start of a line that opens an object. The file is split into chunks only at such lines.
var objectStart = []byte("\n{")

// readRange parses the objects that start between offset and end.
func (r *reader) readRange(offset, end int64) error {
	atObject := offset == 0 // whether offset is known to be the start of an object
	for offset < end {
		size := min(int64(len(r.buffer)), end-offset)
		n, err := r.file.ReadAt(r.buffer[:size], offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		text := r.buffer[:n]

		// A short read also ends the range, because the file may have shrunk.
		lastChunk := n < len(r.buffer) || offset+int64(n) == end

		// The chunk's final object may be incomplete, so leave that object for the next chunk.
		lastObject := bytes.LastIndex(text, objectStart)
		canSplit := lastObject >= 0
		if !lastChunk {
			if canSplit {
				text = text[:lastObject+1] // keep the newline
			} else {
				r.hasHugeObject = true
			}
		}
		next := offset + int64(len(text))

		if offset == 0 {
			text = bytes.TrimPrefix(text, byteOrderMark)
		} else if !atObject {
			text = skipToObject(text)
		}

		r.parseLines(text, lastChunk)
		if lastChunk {
			break
		}

		offset = next
		atObject = canSplit
	}
	return nil
}

// skipToObject returns text from the first line that starts an object, or nil if there is no such line.
func skipToObject(text []byte) []byte {
	start := bytes.Index(text, objectStart)
	if start < 0 {
		return nil
	}
	return text[start+1:]
}

// readSamples reads the last tailSize bytes of the file, and the same amount in evenly spaced samples of the rest.
func (r *reader) readSamples(size, tailSize int64) error {
	distance := (size - tailSize) / samples
	sampleSize := tailSize / samples

	// The extra iteration at the end reads the tail.
	for i := range int64(samples + 1) {
		offset := i * distance
		end := offset + sampleSize
		if i == samples {
			offset = size - tailSize
			end = size
		}

		// Account for the values in the unread gap before this sample. skip takes the factor by which the gap lengthens
		// the part of the file that has been covered so far.
		if i > 0 {
			gapStart := (i-1)*distance + sampleSize
			gapEnd := i * distance
			r.table.skip(float64(gapEnd) / float64(gapStart))
		}

		if err := r.readRange(offset, end); err != nil {
			return err
		}
	}
	return nil
}
