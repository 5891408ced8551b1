package output

import (
	"bytes"
	"strings"
)

// LineSplitter is a writer that divides output with timestamps into lines. A carriage return ends a line too: a progress
// bar would otherwise stay invisible until its end, and then overwrite the part number, which
// is printed before each line.
type LineSplitter struct {
	emit    func(Line) error
	line    Line // the part number, and the time of the current line
	pending []byte
	state   lineState
}

// lineState says how much of the current line a LineSplitter has handled. Only a line feed begins a new line with a
// timestamp. A carriage return or maxLineBytes ends a part of the line.
type lineState int

const (
	atLineStart    lineState = iota // the pending text begins with the timestamp
	afterTimestamp                  // the timestamp was read, and no text was emitted
	afterText                       // a part of the line was emitted
)

// NewLineSplitter returns a writer that calls emit for each line.
func NewLineSplitter(part string, emit func(Line) error) *LineSplitter {
	return &LineSplitter{emit: emit, line: Line{Part: part}}
}

func (s *LineSplitter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		end := bytes.IndexAny(rest, "\r\n")
		if end < 0 {
			s.pending = append(s.pending, rest...)
			if len(s.pending) >= maxLineBytes {
				return len(p), s.flush(false)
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

// Close emits a last line that has no end.
func (s *LineSplitter) Close() error { return s.flush(false) }

// flush emits the pending text. Empty text is emitted only if the whole line is empty.
func (s *LineSplitter) flush(endsLine bool) error {
	s.line.Text = string(s.pending)
	s.pending = s.pending[:0]
	if s.state == atLineStart {
		s.line.Time, s.line.Text, _ = strings.Cut(s.line.Text, " ")
		s.state = afterTimestamp
	}

	shown := s.line.Text != "" || endsLine && s.state == afterTimestamp
	if endsLine {
		s.state = atLineStart
	} else if shown {
		s.state = afterText
	}

	if !shown {
		return nil
	}
	return s.emit(s.line)
}

// maxLineBytes limits the memory for a line without an end. A longer line continues in the next Line.
const maxLineBytes = 1 << 20
