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

// WholeLog asks a node for a log in the form that LoadLog needs.
var WholeLog = model.LogSpec{Tail: -1, Timestamps: true}

// LoadLog writes a stored log as its node would.
func (o *Output) LoadLog(ctx context.Context, spec model.LogSpec, to io.Writer) error {
	filter := &logFilter{to: to, spec: spec}
	if spec.Tail >= 0 {
		filter.skippedLines = o.Lines - spec.Tail
	}
	return o.Load(ctx, filter)
}

// logFilter gets a WholeLog in pieces of any size, and applies a LogSpec.
type logFilter struct {
	to           io.Writer
	spec         model.LogSpec
	skippedLines int // at the beginning

	// About the current line:
	number int    // from 1
	time   []byte // as far as it has arrived
	shown  bool
}

func (f *logFilter) Write(p []byte) (int, error) {
	var out []byte
	for piece := range bytes.Lines(p) {
		missing := len(model.LogTimeLayout) - len(f.time)
		taken := min(missing, len(piece))
		if f.time = append(f.time, piece[:taken]...); missing > 0 && taken == missing {
			out = f.beginLine(out)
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

// beginLine decides about a line whose time is complete, and appends what precedes its text.
func (f *logFilter) beginLine(out []byte) []byte {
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
