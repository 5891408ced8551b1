package output

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
)

// Line is a line in the output of a member of a gang.
type Line struct {
	Rank int
	Time string // such as 2026-01-31T12:00:00.000Z
	Text string // without the end of the line
}

// RankedLines writes the lines of the members of a gang to W, each line after its rank in brackets.
type RankedLines struct {
	W          io.Writer
	Size       int // number of members
	ShowsTimes bool

	mu sync.Mutex
}

// Print writes a whole line. Several goroutines may call Print at once.
func (r *RankedLines) Print(l Line) error {
	at := ""
	if r.ShowsTimes {
		at = l.Time + " "
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_, err := fmt.Fprintf(r.W, "%s[%*d] %s\n", at, len(strconv.Itoa(r.Size-1)), l.Rank, l.Text)
	return err
}

// LineSource is the stored output of a member. Read writes the output, with the time and a blank before each line.
type LineSource struct {
	Rank int
	Read func(context.Context, io.Writer) error
}

// Merge prints the lines of all sources in the order of their times. A source that fails doesn't stop the other sources.
// If all sources fail, the result is only the first error.
func (r *RankedLines) Merge(ctx context.Context, sources []LineSource) error {
	ctx, cancel := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer cancel()
	queues, errs := make([]chan Line, len(sources)), make([]error, len(sources))
	for i, source := range sources {
		queues[i] = make(chan Line, queuedLines)
		readers.Go(func() {
			defer close(queues[i])
			errs[i] = source.send(ctx, queues[i])
		})
	}
	if err := r.printInOrder(queues); err != nil {
		return err
	}
	var failures []error
	for i, err := range errs {
		if err != nil {
			failures = append(failures, fmt.Errorf("member %d: %w", sources[i].Rank, err))
		}
	}
	if len(failures) > 0 && len(failures) == len(sources) {
		return failures[0]
	}
	return errors.Join(failures...)
}

// queuedLines is how many lines a source of Merge may read ahead.
const queuedLines = 64

func (s LineSource) send(ctx context.Context, queue chan<- Line) error {
	w := NewLineSplitter(s.Rank, func(l Line) error {
		select {
		case queue <- l:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return cmp.Or(s.Read(ctx, w), w.Close())
}

// printInOrder prints the earliest of the next lines of all queues, until all queues are closed.
func (r *RankedLines) printInOrder(queues []chan Line) error {
	next, isOpen := make([]Line, len(queues)), make([]bool, len(queues))
	for i := range queues {
		next[i], isOpen[i] = <-queues[i]
	}
	for {
		first := -1
		for i := range next {
			if isOpen[i] && (first < 0 || next[i].Time < next[first].Time) {
				first = i
			}
		}
		if first < 0 {
			return nil
		}
		if err := r.Print(next[first]); err != nil {
			return err
		}
		next[first], isOpen[first] = <-queues[first]
	}
}

// maxLineBytes limits the memory for a line without an end. A longer line continues in the next Line.
const maxLineBytes = 1 << 20

// LineSplitter is a writer that divides output with timestamps into lines. A carriage return ends a line too: a progress
// bar would otherwise stay invisible until its end, and then overwrite the rank.
type LineSplitter struct {
	emit    func(Line) error
	line    Line // the rank, and the time of the current line
	pending []byte
	hasTime bool // the time of the current line was removed from the output
	isSplit bool // a carriage return or maxLineBytes has ended a part of the current line
}

// NewLineSplitter returns a writer that calls emit for each line.
func NewLineSplitter(rank int, emit func(Line) error) *LineSplitter {
	return &LineSplitter{emit: emit, line: Line{Rank: rank}}
}

func (s *LineSplitter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		end := bytes.IndexAny(rest, "\r\n")
		if end < 0 {
			if s.pending = append(s.pending, rest...); len(s.pending) >= maxLineBytes {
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
	s.line.Text, s.pending = string(s.pending), s.pending[:0]
	if !s.hasTime {
		s.line.Time, s.line.Text, _ = strings.Cut(s.line.Text, " ")
	}
	isShown := s.line.Text != "" || endsLine && !s.isSplit
	s.hasTime, s.isSplit = !endsLine, !endsLine && (s.isSplit || isShown)
	if !isShown {
		return nil
	}
	return s.emit(s.line)
}
