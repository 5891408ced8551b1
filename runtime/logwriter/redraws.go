package logwriter

import (
	"bufio"
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"

	"berth/runtime/crilog"
)

const (
	// maxRows is how far a program can move the cursor up and still have its redraws recognized.
	maxRows = 256
	// maxSequence is the longest escape sequence that's interpreted. Longer ones count as text.
	maxSequence = 32
	// maxPending is how many spans may be buffered before the oldest ones are written.
	maxPending = 4 * maxRows

	escape = 0x1b
)

// redrawFilter shrinks a log during rotation, by copying it without its redraws. A redraw is text that a terminal would
// have overwritten, such as the earlier states of a progress bar.
//
// The filter follows the cursor as a terminal would, and cuts the text into spans wherever the cursor moves. Each span
// goes through three stages:
//
//  1. Open: it's at the cursor, and receives text (see print).
//  2. Closed: the cursor has moved. The span waits in pending, because a later span on its row may still redraw it.
//  3. Done: it was removed (see closeSpan), or written as a line of its own, without cursor movements.
//
// For example, "\r10%\r20%\n" has two spans on one row. The line feed closes "20%", which turns out to be a redraw of
// "10%". So "10%" is removed, and only "20%" is written.
//
// A span can skip the second stage: when pending fills up, its oldest spans are written even if they're still open.
type redrawFilter struct {
	out     *bufio.Writer // keeps the first write error for Flush
	midLine bool          // whether the last record in out is a partial line
	written int64         // bytes written to out
	removed int           // number of redraws removed

	// Each stream has its own screen, so that a bar on stderr can't overwrite what was printed to stdout.
	screens map[string]*screen

	pending []*span   // spans not yet written, oldest first
	now     time.Time // timestamp of the record being processed
	record  []byte    // buffer reused for each write
}

// span is the text between two movements of the cursor.
type span struct {
	time   time.Time
	stream string
	text   []byte

	// How the span began.
	continues   bool // it continues a line from the previous file, or from a span that was split
	afterReturn bool // right after a carriage return

	// How the span ended.
	endsLine bool // with a line feed
	split    bool // it couldn't take more text, so its line continues in the stream's next span

	done bool // it has been written or removed
}

// screen tracks the cursor position and visible rows of one stream, stdout or stderr.
type screen struct {
	stream string
	rows   []*span // the last span on each row, or nil
	row    int     // the cursor's index in rows

	// last is the newest span on the cursor's row, or nil if there has been none since the cursor came to that row.
	// Backspaces erase from its end.
	last *span
	// open is the same span as last while it's receiving text, and nil once the cursor has moved.
	open *span
	// replaced is the span that open is being written over, if any. closeSpan decides whether to remove it.
	replaced *span

	// These fields say how the cursor got to where it is, and so how the next span begins. openSpan resets them.
	continues  bool // it hasn't moved since the start of the file, or since a split
	returned   bool // it has returned to the start of the row
	backspaces int  // how far it has moved back since the last text

	sequence []byte // an escape sequence that isn't complete yet
}

func newRedrawFilter(out *bufio.Writer, midLine bool) *redrawFilter {
	return &redrawFilter{out: out, midLine: midLine, screens: map[string]*screen{}}
}

// add processes the next record of the log.
func (f *redrawFilter) add(record crilog.Record) {
	stream := record.Stream
	if stream == "" { // a damaged record
		stream = crilog.Stderr
	} else {
		f.now = record.Time
	}

	s := f.screens[stream]
	if s == nil {
		s = &screen{stream: stream, rows: []*span{nil}, continues: true}
		f.screens[stream] = s
	}

	for text := record.Text; len(text) > 0; {
		text = text[f.consume(s, text):]
	}
}

// consume processes the start of text, which is one byte or a stretch of plain text, and returns its length.
func (f *redrawFilter) consume(s *screen, text []byte) int {
	c := text[0]
	if len(s.sequence) > 0 {
		if c >= ' ' {
			f.addToSequence(s, c)
			return 1
		}
		f.printSequence(s) // c is a control character, which interrupts the sequence
	}

	switch c {
	case escape:
		s.sequence = append(s.sequence, c)
	case '\n':
		f.lineFeed(s)
	case '\r':
		f.carriageReturn(s)
	case '\b':
		f.closeSpan(s)
		s.backspaces++
	default:
		// Plain text runs up to the next of the characters above.
		n := bytes.IndexAny(text, "\x1b\n\r\b")
		if n < 0 {
			n = len(text)
		}
		f.print(s, text[:n])
		return n
	}
	return 1
}

// addToSequence adds a byte to an escape sequence, and interprets the sequence once it's complete (ECMA-48).
func (f *redrawFilter) addToSequence(s *screen, c byte) {
	s.sequence = append(s.sequence, c)
	if s.sequence[1] != '[' || len(s.sequence) > maxSequence {
		f.printSequence(s)
		return
	}

	// After "ESC [", parameter bytes follow until a final byte, which is '@' or higher.
	if len(s.sequence) == 2 || c < '@' {
		return
	}

	argument, _ := strconv.Atoi(string(s.sequence[2 : len(s.sequence)-1])) // 0 if there is none
	count := min(max(1, argument), logChunkSize)
	switch {
	case c == 'A': // cursor up
		f.moveToRow(s, s.row-count)
	case c == 'B': // cursor down
		f.moveToRow(s, s.row+count)
	case c == 'F': // to the start of a previous line
		f.moveToRow(s, s.row-count)
		s.returned = true
	case c == 'D': // cursor back
		f.closeSpan(s)
		s.backspaces += count
	case c == 'G' && count == 1: // to the first column
		f.carriageReturn(s)
	case c == 'K', c == 'J': // erase, which is ignored because the next text on the row replaces the old anyway
	default: // such as a color
		f.printSequence(s)
	}
	s.sequence = s.sequence[:0]
}

// printSequence treats the buffered escape sequence as ordinary text.
func (f *redrawFilter) printSequence(s *screen) {
	f.print(s, s.sequence)
	s.sequence = s.sequence[:0]
}

// print adds text at the cursor.
func (f *redrawFilter) print(s *screen, text []byte) {
	afterBackspaces := s.open == nil && !s.returned && s.backspaces > 0
	if afterBackspaces && s.last != nil && !s.last.done {
		// The text overwrites the end of the last span, as in "10%\b\b\b11%".
		s.reopenLast()
		f.removed++
	}

	// Continue in a new span if the open one was already written or would grow too long.
	if s.open != nil && (s.open.done || len(s.open.text)+len(text) > logChunkSize) {
		s.open.split = true
		s.open = nil
		s.continues = true
	}
	if s.open == nil {
		f.openSpan(s)
	}
	s.open.text = append(s.open.text, text...)
}

// reopenLast makes the last span the open one again, and erases one character from its end for each backspace.
func (s *screen) reopenLast() {
	s.open = s.last
	for ; s.backspaces > 0 && len(s.open.text) > 0; s.backspaces-- {
		_, size := utf8.DecodeLastRune(s.open.text)
		s.open.text = s.open.text[:len(s.open.text)-size]
	}
	s.backspaces = 0
}

// openSpan starts a new span on the cursor's row.
func (f *redrawFilter) openSpan(s *screen) {
	if len(f.pending) >= maxPending {
		f.writePending(maxRows)
	}

	s.open = &span{time: f.now, stream: s.stream, continues: s.continues, afterReturn: s.returned}
	f.pending = append(f.pending, s.open)
	s.replaced = s.rows[s.row]
	s.rows[s.row] = s.open
	s.last = s.open

	s.continues = false
	s.returned = false
	s.backspaces = 0
}

// closeSpan ends the open span. If that span redraws the previous one on its row, the previous one is removed.
func (f *redrawFilter) closeSpan(s *screen) {
	next := s.open
	previous := s.replaced
	s.open = nil
	s.replaced = nil
	s.continues = false
	if next == nil || previous == nil || previous.done { // nothing that's still pending was overwritten
		return
	}

	if next.text[0] == escape && len(visibleText(next.text)) == 0 {
		// The span only changes the color and overwrites nothing, so drop it and restore the previous one.
		next.done = true
		s.rows[s.row] = previous
		s.last = previous
		return
	}

	if isBlank(previous) {
		previous.done = true
	} else if isRedraw(previous, next) {
		previous.done = true
		f.removed++
	}
}

// isRedraw reports whether previous can be removed now that next was written on the same row. When several processes
// share a stream, a progress bar can land on another process's line, so being overwritten isn't enough.
func isRedraw(previous, next *span) bool {
	switch {
	case previous.split: // it's only part of a line
		return false
	case previous.afterReturn && !previous.endsLine && next.afterReturn:
		// Only a progress bar starts at a carriage return and doesn't end its line.
		return true
	default:
		// In a display with several progress bars, each row ends like any other line. Recognize such a row because its
		// letters stay the same, while only its numbers and symbols change.
		return bytes.Equal(letters(previous.text), letters(next.text)) && !isBlank(next)
	}
}

var controlSequence = regexp.MustCompile(`\x1b\[[0-?]*[ -/]*[@-~]`)

// visibleText returns text without its control sequences.
func visibleText(text []byte) []byte {
	if bytes.IndexByte(text, escape) < 0 {
		return text
	}
	return controlSequence.ReplaceAll(text, nil)
}

func isBlank(s *span) bool {
	return len(bytes.TrimSpace(visibleText(s.text))) == 0
}

// letters returns only the visible letters in text.
func letters(text []byte) []byte {
	return bytes.Map(func(r rune) rune {
		if unicode.IsLetter(r) {
			return r
		}
		return -1
	}, visibleText(text))
}

func (f *redrawFilter) carriageReturn(s *screen) {
	f.closeSpan(s)
	s.returned = true
}

func (f *redrawFilter) lineFeed(s *screen) {
	// Add an empty span to preserve a blank line. It's removed if a progress bar is drawn on the row later.
	if s.rows[s.row] == nil {
		f.openSpan(s)
	}
	f.closeSpan(s)
	if s.last != nil {
		s.last.endsLine = true
	}
	f.moveToRow(s, s.row+1)
}

// moveToRow moves the cursor up or down. Moving past the bottom adds one row, and forgets rows more than maxRows above.
func (f *redrawFilter) moveToRow(s *screen, row int) {
	f.closeSpan(s)
	s.last = nil
	s.returned = false
	s.backspaces = 0

	if row >= len(s.rows) {
		if len(s.rows) > maxRows {
			s.rows = s.rows[len(s.rows)-maxRows:]
		}
		s.rows = append(s.rows, nil)
	}
	s.row = min(max(0, row), len(s.rows)-1)
}

// writePending writes the oldest pending spans. It holds back the newest keep spans, since they may still be redrawn.
func (f *redrawFilter) writePending(keep int) {
	f.pending = slices.DeleteFunc(f.pending, func(s *span) bool { return s.done })
	due := max(0, len(f.pending)-keep)
	for _, s := range f.pending[:due] {
		// A finished bar erases itself with spaces, which aren't worth keeping.
		erasesBar := s.afterReturn && !s.endsLine && isBlank(s)
		if !erasesBar {
			f.write(s, !s.split)
		}
		s.done = true
	}
	f.pending = slices.Delete(f.pending, 0, due)
}

// write writes s as a record, followed by a newline if endLine is set.
func (f *redrawFilter) write(s *span, endLine bool) {
	f.record = f.record[:0]
	if f.midLine && !s.continues {
		// End the previous partial line, since s isn't part of it.
		f.record = crilog.Append(f.record, s.time, s.stream, []byte("\n"))
	}

	text := s.text
	if endLine {
		text = append(text, '\n')
	}
	f.record = crilog.Append(f.record, s.time, s.stream, text)

	n, _ := f.out.Write(f.record) // Flush reports the error
	f.written += int64(n)
	f.midLine = !endLine
}

// finish writes the rest of the log, and a note about the removed redraws.
func (f *redrawFilter) finish() {
	for _, s := range f.screens {
		if len(s.sequence) > 0 {
			f.printSequence(s)
		}
	}

	// If the file ends within a line, that line must stay last, because the next file continues it.
	var unfinished *span
	if n := len(f.pending); n > 0 {
		last := f.pending[n-1]
		if f.screens[last.stream].open == last {
			unfinished = last
			f.pending = f.pending[:n-1]
		}
	}
	f.writePending(0)

	note := fmt.Appendf(nil, "berth: removed %d progress bar redraws from the output above to save space", f.removed)
	f.write(&span{time: f.now, stream: crilog.Stderr, text: note}, true)

	if unfinished != nil {
		unfinished.time = f.now
		f.write(unfinished, false)
	}
}
