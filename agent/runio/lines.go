package runio

import (
	"bytes"
	"io"
	"strconv"
	"time"

	"berth/model"
	"berth/runtime/crilog"
)

// lineWriter decodes a log that's written to it in chunks of any size, and writes the run's output to w. The log is in
// CRI format, where each record has a timestamp and all or part of a line.
type lineWriter struct {
	w           io.Writer
	showNumbers bool      // prefix each line with its number
	showTimes   bool      // prefix each line with its timestamp
	since       time.Time // skip lines written before this time

	number  int    // the current line's number, starting at 1
	rest    []byte // buffered input: the start of a record whose end hasn't arrived yet
	midLine bool   // the last record held only part of a line
	skipped bool   // the current line is left out, because it's older than since
}

func (l *lineWriter) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	end := bytes.LastIndexByte(l.rest, '\n') + 1 // just past the last complete record

	var out bytes.Buffer
	for line := range bytes.Lines(l.rest[:end]) {
		record := crilog.Parse(line)
		if !l.midLine {
			// This record starts a new line. Truncate its time to the precision that users see before comparing it.
			written := record.Time.Truncate(time.Millisecond)
			l.skipped = written.Before(l.since)
			l.number++
			if l.showNumbers && !l.skipped {
				out.WriteString(strconv.Itoa(l.number) + " ")
			}
			if l.showTimes && !l.skipped {
				out.WriteString(written.Format(model.LogTimeLayout))
			}
		}

		if !l.skipped {
			out.Write(record.Text)
		}
		l.midLine = record.IsPartial
	}
	l.rest = append(l.rest[:0], l.rest[end:]...)

	if out.Len() > 0 {
		if _, err := l.w.Write(out.Bytes()); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// endLine writes a newline if the output is in the middle of a line.
func (l *lineWriter) endLine() error {
	wasShown := l.midLine && !l.skipped
	l.midLine = false
	if !wasShown {
		return nil
	}
	_, err := io.WriteString(l.w, "\n")
	return err
}
