package backupstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"berth/model"
)

var newline = []byte("\n")

// WholeLog is the LogSpec to use when backing up a log. LoadLog expects every line, with timestamps.
var WholeLog = model.LogSpec{Tail: -1, Timestamps: true}

// LoadLog writes a stored log to a writer, filtered and formatted according to spec. The result is the same as if the
// log were read from the node that produced it.
func (o *Output) LoadLog(ctx context.Context, spec model.LogSpec, to io.Writer) error {
	filter := &logFilter{to: to, spec: spec}
	if spec.Tail >= 0 { // a negative Tail asks for all lines
		filter.skippedLines = o.Lines - spec.Tail
	}
	return o.Load(ctx, filter)
}

// logFilter is a writer that applies a LogSpec to a log in the WholeLog format. Writes may split lines anywhere.
type logFilter struct {
	to           io.Writer
	spec         model.LogSpec
	skippedLines int // how many leading lines to drop

	// These fields describe the current line.
	number int    // starts at 1
	time   []byte // as much of the timestamp as has been written so far
	shown  bool
}

// Write writes the requested parts of p to f.to.
func (f *logFilter) Write(p []byte) (int, error) {
	var out []byte
	for piece := range bytes.Lines(p) { // the first and last pieces may be partial lines
		// Collect the timestamp at the start of the line.
		missing := len(model.LogTimeLayout) - len(f.time)
		taken := min(missing, len(piece))
		f.time = append(f.time, piece[:taken]...)
		completesTimestamp := missing > 0 && taken == missing
		if completesTimestamp {
			out = f.startLine(out)
		}

		if f.shown {
			out = append(out, piece[taken:]...)
		}
		if bytes.HasSuffix(piece, newline) {
			f.time = f.time[:0]
		}
	}

	_, err := f.to.Write(out)
	return len(p), err
}

// startLine decides whether to show the current line, once its timestamp is complete. For a line that's shown, it
// appends the line number and the timestamp to out, each only if the spec asks for it.
func (f *logFilter) startLine(out []byte) []byte {
	written, _ := time.Parse(model.LogTimeLayout, string(f.time)) // a line with a damaged time counts as old
	f.number++
	f.shown = f.number > f.skippedLines && !written.Before(f.spec.Since)

	if f.shown && f.spec.LineNumbers {
		out = fmt.Appendf(out, "%d ", f.number)
	}
	if f.shown && f.spec.Timestamps {
		out = append(out, f.time...)
	}
	return out
}
