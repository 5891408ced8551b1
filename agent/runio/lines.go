package runio

import (
	"bytes"
	"io"
	"strconv"
	"time"

	"berth/model"
	"berth/runtime/crilog"
)

// lineWriter gets a log in pieces of any size, and writes the output in the log to w.
// The log has the format of CRI: each record has a time, and a line of output or a part of a line.
type lineWriter struct {
	w           io.Writer
	showNumbers bool      // write the number before each line
	showTimes   bool      // write the time before each line
	since       time.Time // leave out the lines that were written earlier

	number    int    // of the current line, from 1
	rest      []byte // a record that isn't complete
	isMidLine bool   // the last record was partial
	skipped   bool   // the current line is older than since
}

func (l *lineWriter) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	end := bytes.LastIndexByte(l.rest, '\n') + 1
	var out bytes.Buffer
	for line := range bytes.Lines(l.rest[:end]) {
		record := crilog.Parse(line)
		if !l.isMidLine {
			written := record.Time.Truncate(time.Millisecond) // as in the output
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
		l.isMidLine = record.IsPartial
	}

	l.rest = append(l.rest[:0], l.rest[end:]...)
	if out.Len() > 0 {
		if _, err := l.w.Write(out.Bytes()); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// endLine ends the current line, if it isn't complete.
func (l *lineWriter) endLine() error {
	wasShown := l.isMidLine && !l.skipped
	l.isMidLine = false
	if !wasShown {
		return nil
	}
	_, err := io.WriteString(l.w, "\n")
	return err
}
