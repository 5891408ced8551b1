package runio

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"berth/runtime/crilog"
	"berth/runtime/logwriter"
)

// tailWindow is how many bytes are read at a time from the end of a log. It's larger than any one record.
const tailWindow = 64 << 10

// logReader copies one run's output from its log. `berth-helper log` writes the log to a file of limited size, and
// keeps one older, rotated file. The log doesn't have to exist yet.
//
// The files are in CRI log format. Each record ends with a newline, and has a timestamp and all or part of one line of
// the run's output.
type logReader struct {
	path string
	out  lineWriter
	// file is the log file being read, or nil if it hasn't been created yet.
	file *os.File
	// readUntil is the time of the last record in the previous log file, or zero if there is none. It tells openNext
	// which records have already been read.
	readUntil time.Time
}

func (r *logReader) close() { r.file.Close() } // safe if file is nil

// copyTail writes the given number of lines from the end of the log, including the rotated file if necessary. If lines
// is negative, it writes them all.
func (r *logReader) copyTail(lines int) error {
	rotated, current, err := logwriter.Open(r.path)
	if err != nil {
		return err
	}
	defer rotated.Close() // safe if rotated is nil
	r.file = current

	r.readUntil, err = lastRecordTime(rotated)
	if err != nil {
		return err
	}

	// Take as many lines as possible from the current file, and the rest from the rotated one.
	start, missing, err := tailStart(r.file, lines)
	if err != nil {
		return err
	}
	rotatedStart, _, err := tailStart(rotated, missing)
	if err != nil {
		return err
	}

	if err := r.copyFrom(rotated, rotatedStart); err != nil {
		return err
	}
	return r.copyFrom(r.file, start)
}

// copyFrom writes the contents of file, starting at offset. The lines before offset still count toward the line
// numbers. A nil file is treated as empty.
func (r *logReader) copyFrom(file *os.File, offset int64) error {
	if file == nil {
		return nil
	}

	if r.out.showNumbers {
		skipped, err := countLinesBetween(file, 0, offset)
		if err != nil {
			return err
		}
		r.out.number += skipped
	}

	if _, err := file.Seek(offset, io.SeekStart); err != nil {
		return err
	}
	_, err := io.Copy(&r.out, file)
	return err
}

// copyNew writes the output that has been logged since the last call, following the log across rotations.
func (r *logReader) copyNew() (written int64, err error) {
	for {
		if r.file == nil {
			if err := r.openNext(); err != nil {
				return written, err
			}
			if r.file == nil {
				return written, nil // the file doesn't exist yet
			}
		}

		// Check for rotation before reading. A rotated file no longer grows, so the read then gets all of it.
		rotated, err := r.isRotated()
		if err != nil {
			return written, err
		}

		n, err := io.Copy(&r.out, r.file)
		written += n
		if err != nil {
			return written, err
		}
		if !rotated {
			return written, nil
		}

		// Move on to the next file.
		r.readUntil, err = lastRecordTime(r.file)
		if err != nil {
			return written, err
		}
		r.file.Close()
		r.file = nil
		r.out.rest = nil // discard any incomplete record at the end of the old file
	}
}

// openNext opens the current log file, if there is one. If the client is slow, the log may have been rotated again
// since the previous file was read. In that case, openNext first writes the missed records that are still in the
// rotated file, including the note about dropped output.
func (r *logReader) openNext() error {
	rotated, current, err := logwriter.Open(r.path)
	if err != nil {
		return err
	}
	defer rotated.Close() // safe if rotated is nil

	r.file = current
	if current == nil || rotated == nil {
		return nil
	}

	start, end, err := findRecordsAfter(rotated, r.readUntil)
	if err != nil {
		return err
	}
	if start == end {
		return nil // nothing was missed
	}

	if err := r.out.endLine(); err != nil {
		return err
	}
	_, err = io.Copy(&r.out, io.NewSectionReader(rotated, start, end-start))
	return err
}

// findRecordsAfter returns the byte range of the records at the end of file that were written after the given time.
func findRecordsAfter(file *os.File, after time.Time) (start, end int64, err error) {
	records := bufio.NewReaderSize(file, tailWindow)
	for {
		record, err := records.ReadSlice('\n')
		if errors.Is(err, io.EOF) {
			return start, end, nil
		}
		if err != nil {
			return 0, 0, err
		}

		end += int64(len(record))
		if !crilog.Parse(record).Time.After(after) {
			start = end
		}
	}
}

// lastRecordTime returns when a file's last record was written. It returns the zero time for a nil file.
func lastRecordTime(file *os.File) (time.Time, error) {
	if file == nil {
		return time.Time{}, nil
	}

	info, err := file.Stat()
	if err != nil {
		return time.Time{}, err
	}

	tail := make([]byte, min(info.Size(), tailWindow))
	if _, err := file.ReadAt(tail, info.Size()-int64(len(tail))); err != nil {
		return time.Time{}, err
	}

	var last []byte
	for record := range bytes.Lines(tail) {
		last = record
	}
	return crilog.Parse(last).Time, nil
}

// isRotated reports whether the open file has been rotated. If it has been truncated instead, isRotated seeks back to
// its start.
func (r *logReader) isRotated() (bool, error) {
	openInfo, err := r.file.Stat()
	if err != nil {
		return false, err
	}

	offset, err := r.file.Seek(0, io.SeekCurrent)
	if err != nil {
		return false, err
	}

	if truncated := openInfo.Size() < offset; truncated {
		r.out.rest = nil // discard any incomplete record
		if _, err := r.file.Seek(0, io.SeekStart); err != nil {
			return false, err
		}
	}

	currentInfo, err := os.Stat(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil // the new file hasn't been created yet, or the log was deleted
	}
	if err != nil {
		return false, err
	}
	return !os.SameFile(openInfo, currentInfo), nil
}

// tailStart returns the offset at which the last n lines of file start, where n is the argument lines. If the file has
// fewer, start is 0 and missing is how many it lacks. A negative n means all lines, and makes missing negative too.
func tailStart(file *os.File, lines int) (start int64, missing int, err error) {
	if file == nil || lines < 0 {
		return 0, lines, nil
	}

	end, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, 0, err
	}
	if lines == 0 {
		return end, 0, nil
	}

	// Search larger and larger windows at the end of the file, until one has enough lines or covers the whole file.
	for window := int64(tailWindow); ; window *= 4 {
		begin := max(0, end-window)
		found, err := countLinesBetween(file, begin, end)
		if err != nil {
			return 0, 0, err
		}

		if begin == 0 && found <= lines {
			return 0, lines - found, nil
		}
		if found >= lines {
			surplus := found - lines
			_, start, err = findLine(file, begin, end, surplus)
			return start, 0, err
		}
	}
}

// countLinesBetween returns the number of lines that start between the offsets begin and end.
func countLinesBetween(file *os.File, begin, end int64) (int, error) {
	const noSuchIndex = -1 // makes findLine scan all lines
	lines, _, err := findLine(file, begin, end, noSuchIndex)
	return lines, err
}

// findLine scans the lines that start between the offsets begin and end, and stops at the one with the given zero-based
// index, or at the end if there is no such line. It returns how many lines it passed, and the offset where it stopped.
func findLine(file *os.File, begin, end int64, index int) (lines int, offset int64, err error) {
	records := bufio.NewReaderSize(io.NewSectionReader(file, begin, end-begin), tailWindow)
	atLineStart := begin == 0
	offset = begin
	for {
		record, err := records.ReadSlice('\n')
		if errors.Is(err, io.EOF) { // the last record may be incomplete
			return lines, offset, nil
		}
		if err != nil {
			return lines, offset, err
		}

		if atLineStart {
			if lines == index {
				return lines, offset, nil
			}
			lines++
		}

		// The next record starts a line if this one ends a line. But the range may begin in the middle of its first
		// record. That record can't be parsed, so it's treated as not ending a line.
		wholeRecord := begin == 0 || offset > begin
		atLineStart = wholeRecord && !crilog.Parse(record).IsPartial
		offset += int64(len(record))
	}
}
