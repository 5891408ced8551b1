package output

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
)

// RankedLines writes the combined output of a job's processes to W. Those are either the ranks of a gang (a distributed
// job) or the tasks of an array (a batch of similar jobs). Each line starts with the number of its rank or task, such
// as [3] or [3-1].
type RankedLines struct {
	W          io.Writer
	Noun       string // "rank" or "task"
	Width      int    // in characters, for aligning the numbers
	ShowsTimes bool

	mu sync.Mutex
}

// Line is one line of a rank's or task's output.
type Line struct {
	Part string // the rank or task number
	Time string // such as 2026-01-31T12:00:00.000Z
	Text string // without the line ending
}

// Print writes a whole line. It's safe for concurrent use.
func (r *RankedLines) Print(l Line) error {
	timestamp := ""
	if r.ShowsTimes {
		timestamp = l.Time + " "
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	_, err := fmt.Fprintf(r.W, "%s[%*s] %s\n", timestamp, r.Width, l.Part, l.Text)
	return err
}

// LineSource is the stored output of one rank or task.
type LineSource struct {
	// Part is the rank or task number.
	Part string
	// Read copies the output to the writer, with a timestamp and a space before each line.
	Read func(context.Context, io.Writer) error
}

// Merge prints the lines of all sources in chronological order. A source that fails doesn't stop the others. If all of
// them fail, Merge returns only the first error.
func (r *RankedLines) Merge(ctx context.Context, sources []LineSource) error {
	ctx, cancel := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer cancel()

	queues := make([]chan Line, len(sources))
	errs := make([]error, len(sources))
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
			failures = append(failures, fmt.Errorf("%s %s: %w", r.Noun, sources[i].Part, err))
		}
	}

	if len(failures) > 0 && len(failures) == len(sources) {
		return failures[0]
	}
	return errors.Join(failures...)
}

// queuedLines is how many lines a source of Merge may read ahead.
const queuedLines = 64

// send reads the source's lines into queue.
func (s LineSource) send(ctx context.Context, queue chan<- Line) error {
	w := NewLineSplitter(s.Part, func(l Line) error {
		select {
		case queue <- l:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})

	// Flush a partial last line even if reading failed.
	readErr := s.Read(ctx, w)
	closeErr := w.Close()
	return cmp.Or(readErr, closeErr)
}

// printInOrder repeatedly prints the earliest line at the head of any queue, until all queues are closed.
func (r *RankedLines) printInOrder(queues []chan Line) error {
	next := make([]Line, len(queues))
	isOpen := make([]bool, len(queues))
	for i := range queues {
		next[i], isOpen[i] = <-queues[i]
	}

	for {
		earliest := -1
		for i := range next {
			if isOpen[i] && (earliest < 0 || next[i].Time < next[earliest].Time) {
				earliest = i
			}
		}

		if earliest < 0 {
			return nil
		}
		if err := r.Print(next[earliest]); err != nil {
			return err
		}
		next[earliest], isOpen[earliest] = <-queues[earliest]
	}
}
