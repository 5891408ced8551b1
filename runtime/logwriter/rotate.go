package logwriter

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/retry"
	"berth/runtime/crilog"
)

// A log consists of two files. The writer appends to the current file. When that's full, rotation merges it into the
// rotated file, which holds the older output. If the rotated file would grow too large, its middle is replaced with a
// one-line gap note. What stays is the head (the beginning of the log) and the tail (the latest output).
//
// Both files are sequences of records (see crilog). A record has a time, a stream and some text. A partial record is
// one whose line continues in a later record.

// RotatedSuffix is added to the path of a log to get the file with its older output.
const RotatedSuffix = ".1"

const (
	draftSuffix = ".draft" // the next rotated file, while it's being written
	// headDivisor reserves 1/headDivisor of the rotated file for the beginning of the log.
	headDivisor = 4
	// lockTimeout is how long a reader and the writer wait for each other. The lock only prevents duplicate output, so
	// it's not worth blocking a container's output if the reader, berthd, hangs.
	lockTimeout = time.Second
)

// gapFormat is the line that stands in for the middle of a log.
const gapFormat = "berth: warning: log size limit reached; dropped %d lines (%d bytes) here, written from %s to %s\n"

// Open opens both of a log's files, and makes sure that no rotation happens in between. It returns nil for a file that
// doesn't exist.
func Open(path string) (rotated, current *os.File, err error) {
	current, err = openCurrentLocked(path)
	if err != nil {
		return nil, nil, err
	}
	if current != nil {
		defer lock(current, unix.LOCK_UN)
	}

	rotated, err = openIfExists(path + RotatedSuffix)
	if err != nil {
		_ = current.Close() // harmless for nil
		return nil, nil, err
	}
	return rotated, current, nil
}

// openCurrentLocked opens a log's current file and takes a shared lock on it, which holds off rotation. It returns nil
// if the file doesn't exist.
func openCurrentLocked(path string) (*os.File, error) {
	for {
		current, err := openIfExists(path)
		if err != nil || current == nil {
			return nil, err
		}

		lock(current, unix.LOCK_SH)
		if isAtPath(current, path) {
			return current, nil
		}

		// The file was rotated before we got the lock, so try again.
		_ = current.Close() // it was only opened for reading
	}
}

func openIfExists(path string) (*os.File, error) {
	file, err := os.Open(path) // #nosec G304 -- a log of berth's
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return file, err
}

// isAtPath reports whether an open file is still the one at path.
func isAtPath(file *os.File, path string) bool {
	open, err := file.Stat()
	if err != nil {
		return true // let the caller's first read report the error
	}
	named, err := os.Stat(path)
	return err == nil && os.SameFile(open, named)
}

// lock calls flock on a log's current file, and gives up after lockTimeout.
func lock(file *os.File, how int) {
	retry.Poll(context.Background(), time.Millisecond, lockTimeout, func() bool {
		err := unix.Flock(int(file.Fd()), how|unix.LOCK_NB) // #nosec G115 -- a file descriptor
		return !errors.Is(err, unix.EWOULDBLOCK)
	})
}

// rotate moves the output in a log's current file to the end of its rotated file, and removes the current file. To keep
// the rotated file within limit, it leaves out progress bar redraws and, if that isn't enough, the middle of the log.
func rotate(path string, limit int64) error {
	current, err := os.Open(path) // #nosec G304 -- a log of berth's
	if err != nil {
		return err
	}
	defer current.Close()

	mayHaveRedraws, err := hasCursorControls(current)
	if err != nil {
		return err
	}

	// On the first rotation there's nothing to merge. If there are no redraws to remove either, a rename is enough.
	_, err = os.Stat(path + RotatedSuffix)
	firstRotation := errors.Is(err, fs.ErrNotExist)
	if firstRotation && !mayHaveRedraws {
		lock(current, unix.LOCK_EX) // released when current is closed
		return os.Rename(path, path+RotatedSuffix)
	}

	// Build the new rotated file under a temporary name.
	const flags = os.O_RDWR | os.O_CREATE | os.O_TRUNC
	draft, err := os.OpenFile(path+draftSuffix, flags, 0o640) // #nosec G302 G304 -- like the log
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(draft.Name()) }() // it's already gone after a success
	defer draft.Close()

	if err := copyRotated(draft, path+RotatedSuffix); err != nil {
		return err
	}
	if mayHaveRedraws {
		err = appendCurrent(draft, current, endsMidLine(draft.Name()))
	} else {
		_, err = io.Copy(draft, current)
	}
	if err != nil {
		return err
	}

	if err := dropMiddle(draft, limit); err != nil {
		return err
	}
	if err := draft.Sync(); err != nil {
		return err
	}

	// Between the rename and the removal, both files contain the latest output. The lock keeps readers out until then.
	lock(current, unix.LOCK_EX)
	if err := os.Rename(draft.Name(), path+RotatedSuffix); err != nil {
		return err
	}
	return os.Remove(path)
}

// hasCursorControls reports whether file contains any character that can be used to redraw text. It doesn't change the
// file's offset.
func hasCursorControls(file *os.File) (bool, error) {
	buffer := make([]byte, logChunkSize)
	for offset := int64(0); ; offset += int64(len(buffer)) {
		n, err := file.ReadAt(buffer, offset)
		switch {
		case bytes.ContainsAny(buffer[:n], "\r\b\x1b"):
			return true, nil
		case errors.Is(err, io.EOF):
			return false, nil
		case err != nil:
			return false, err
		}
	}
}

// copyRotated copies the rotated file at path to draft, if that file exists.
func copyRotated(draft *os.File, path string) error {
	rotated, err := openIfExists(path)
	if err != nil || rotated == nil {
		return err
	}
	defer rotated.Close()

	_, err = io.Copy(draft, rotated)
	return err
}

// appendCurrent appends current to draft without its progress bar redraws, or unchanged if removing them saves no
// space. midLine says whether draft ends within a line.
func appendCurrent(draft, current *os.File, midLine bool) error {
	start, err := draft.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	size, err := current.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}

	out := bufio.NewWriterSize(draft, logChunkSize)
	filter := newRedrawFilter(out, midLine)
	var readErr error
	for _, record := range records(current, 0, size, &readErr) {
		if filter.written >= size {
			break // filtering won't save any space
		}
		filter.add(record)
	}
	filter.finish()
	if err := errors.Join(readErr, out.Flush()); err != nil {
		return err
	}
	if filter.removed > 0 && filter.written < size {
		return nil
	}

	// Filtering didn't help, so replace its output with an exact copy.
	if err := draft.Truncate(start); err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(draft, start), io.NewSectionReader(current, 0, size))
	return err
}

// records yields the records between two offsets in file, each with the offset at which it ends. A record is valid only
// until the next iteration. A read error ends the sequence and is stored in *failure.
func records(file *os.File, start, end int64, failure *error) iter.Seq2[int64, crilog.Record] {
	const bufferSize = 2 * logChunkSize // larger than any record

	return func(yield func(int64, crilog.Record) bool) {
		reader := bufio.NewReaderSize(io.NewSectionReader(file, start, end-start), bufferSize)
		offset := start
		for {
			line, err := reader.ReadSlice('\n')
			if errors.Is(err, io.EOF) {
				return
			}

			// ErrBufferFull isn't fatal. A power failure can leave a long run of zeros, which is read in pieces.
			if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
				*failure = err
				return
			}

			offset += int64(len(line))
			if !yield(offset, crilog.Parse(line)) {
				return
			}
		}
	}
}

// gap describes the output that was dropped from the middle of a log.
type gap struct {
	lines, bytes int64
	from, to     time.Time
}

// parseGap parses the gap note left by an earlier rotation, possibly in another process. ok is false if record isn't
// such a note.
func parseGap(record crilog.Record) (g gap, ok bool) {
	// Check the prefix first, because Sscanf is too slow to run on every line.
	const prefixLen = len("berth: warning: log size")
	if len(record.Text) < prefixLen || string(record.Text[:prefixLen]) != gapFormat[:prefixLen] {
		return gap{}, false
	}

	var from, to string
	if _, err := fmt.Sscanf(string(record.Text), gapFormat, &g.lines, &g.bytes, &from, &to); err != nil {
		return gap{}, false
	}
	g.from, _ = time.Parse(time.RFC3339, from) // on error, from stays zero and add fills it in
	g.to = record.Time
	return g, true
}

// add counts record as dropped.
func (g *gap) add(record crilog.Record) {
	if g.from.IsZero() {
		g.from = record.Time
	}
	g.to = record.Time
	g.bytes += int64(len(record.Text))
	if !record.IsPartial {
		g.lines++
	}
}

// appendTo appends the note about the gap to log. The note carries the timestamp of the last dropped output, so anyone
// who asks for output since an earlier time sees it.
func (g *gap) appendTo(log []byte) []byte {
	text := fmt.Appendf(nil, gapFormat, g.lines, g.bytes, g.from.Format(time.RFC3339), g.to.Format(time.RFC3339))
	return crilog.Append(log, g.to, crilog.Stderr, text)
}

// dropMiddle shortens a log to limit bytes. It keeps the beginning, followed by a note and as much of the end as fits.
func dropMiddle(log *os.File, limit int64) error {
	size, err := log.Seek(0, io.SeekEnd)
	if err != nil || size <= limit {
		return err
	}

	head, err := findHead(log, size, limit/headDivisor)
	if err != nil {
		return err
	}

	// Drop the excess, and noteSpace more bytes to make space for the note. That way the tail only ever moves toward
	// the start of the file, and can be copied in place.
	const noteSpace = 256
	minTailStart := head.end + (size - limit) + noteSpace
	tailStart, dropped, err := findTail(log, head.end, minTailStart, size)
	if err != nil {
		return err
	}

	// Write the note after the head, on a line of its own.
	var note []byte
	if head.last.IsPartial {
		note = crilog.Append(note, head.last.Time, head.last.Stream, []byte("\n"))
	}
	note = dropped.appendTo(note)
	if _, err := log.WriteAt(note, head.end); err != nil {
		return err
	}

	// Move the tail up to follow the note.
	noteEnd := head.end + int64(len(note))
	moved, err := io.Copy(io.NewOffsetWriter(log, noteEnd), io.NewSectionReader(log, tailStart, size-tailStart))
	if err != nil {
		return err
	}
	return log.Truncate(noteEnd + moved)
}

// findTail returns the offset at which a log's tail starts, which is the first start of a line at or after minStart. It
// also describes the output between headEnd and that offset, which is about to be dropped.
func findTail(log *os.File, headEnd, minStart, size int64) (start int64, dropped gap, err error) {
	start = headEnd
	var readErr error
	for end, record := range records(log, headEnd, size, &readErr) {
		// If an earlier rotation left a note, it comes right after the head. Carry over its totals.
		followsHead := start == headEnd
		if earlier, isNote := parseGap(record); isNote && followsHead {
			dropped = earlier
		} else {
			dropped.add(record)
		}
		start = end

		foundLineStart := start >= minStart && !record.IsPartial
		lineTooLong := start >= minStart+logChunkSize // give up, and start the tail within the line
		if foundLineStart || lineTooLong {
			break
		}
	}
	return start, dropped, readErr
}

// logHead is the beginning of a log, which is never dropped.
type logHead struct {
	end  int64         // offset just past the last record
	last crilog.Record // the last record, without its text
}

// findHead returns the part of a log before the gap note from an earlier rotation. If there's no note, it returns the
// lines that fit in limit bytes.
func findHead(log *os.File, size, limit int64) (logHead, error) {
	var head logHead       // all the records accepted so far
	var wholeLines logHead // the same, but without an unfinished line at the end
	var readErr error
	for end, record := range records(log, 0, size, &readErr) {
		if _, ok := parseGap(record); ok {
			break
		}

		// dropMiddle may have added a newline record to end the head's last line. Keep it even if it's past the limit.
		endsLastLine := head.last.IsPartial && string(record.Text) == "\n"
		if end > limit && !endsLastLine {
			break
		}

		record.Text = nil
		head = logHead{end: end, last: record}
		if !record.IsPartial {
			wholeLines = head
		}
	}
	if readErr != nil {
		return logHead{}, readErr
	}

	// Leave out an unfinished last line, unless it's very long.
	unfinishedBytes := head.end - wholeLines.end
	if unfinishedBytes < logChunkSize {
		return wholeLines, nil
	}
	return head, nil
}
