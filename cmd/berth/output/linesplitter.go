package output

import (
	"bytes"
	"strings"
)

// LineSplitter is a writer that splits the output of one process into Lines. It expects each line to start with a
// timestamp and a space. Callers print each Line behind a prefix such as "[3]", which identifies the process.
//
// A carriage return also ends a Line. Otherwise, a progress bar would stay invisible until it finished, and would then
// overwrite the prefix.
type LineSplitter struct {
	emit    func(Line) error
	line    Line   // reused for every Line, so that Part and the current line's timestamp carry over
	pending []byte // text that has been written but not yet emitted
	state   lineState
}

// lineState tracks how much of the current line a LineSplitter has handled. Only a newline starts a new line with its
// own timestamp. A carriage return, or reaching maxLineBytes, just ends a piece of the line.
type lineState int

const (
	atLineStart    lineState = iota // the pending text starts with the timestamp
	afterTimestamp                  // the timestamp has been read, but no text has been emitted
	afterText                       // some of the line has been emitted
)

// NewLineSplitter returns a writer that calls emit for each line. part identifies the process, as in Line.Part.
func NewLineSplitter(part string, emit func(Line) error) *LineSplitter {
	return &LineSplitter{emit: emit, line: Line{Part: part}}
}

func (s *LineSplitter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		end := bytes.IndexAny(rest, "\r\n")
		if end < 0 {
			s.pending = append(s.pending, rest...)
			if len(s.pending) >= maxLineBytes {
				return len(p), s.flush(false /* endsLine */)
			}
			break
		}

		s.pending = append(s.pending, rest[:end]...)
		if err := s.flush(rest[end] == '\n'); err != nil {
			return 0, err
		}
		rest = rest[end+1:]
	}
	return len(p), nil
}

// Close emits the last line if it doesn't end in a newline.
func (s *LineSplitter) Close() error { return s.flush(false /* endsLine */) }

// flush emits the pending text. endsLine is true if a newline follows that text. Empty text is emitted only if the
// whole line is empty.
func (s *LineSplitter) flush(endsLine bool) error {
	s.line.Text = string(s.pending)
	s.pending = s.pending[:0]
	if s.state == atLineStart {
		s.line.Time, s.line.Text, _ = strings.Cut(s.line.Text, " ")
		s.state = afterTimestamp
	}

	blankLine := endsLine && s.state == afterTimestamp
	shouldEmit := s.line.Text != "" || blankLine
	if endsLine {
		s.state = atLineStart
	} else if shouldEmit {
		s.state = afterText
	}

	if !shouldEmit {
		return nil
	}
	return s.emit(s.line)
}

// maxLineBytes limits how much of an unfinished line is buffered. A longer line continues in the next Line.
const maxLineBytes = 1 << 20
