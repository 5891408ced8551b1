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

// tailWindow is the size of a read from the end of a file.
const tailWindow = 64 << 10

// logReader copies the output of one run, which `berth-helper log` writes to a file of
// limited size with one rotated file. The log needn't exist yet.
type logReader struct {
	path string
	out  lineWriter
	file *os.File // nil: not created yet
	// readUntil is the time of the last record before file, or zero if there is none.
	readUntil time.Time
}

func (r *logReader) close() { r.file.Close() } // harmless for nil

// copyTail writes the last lines of the rotated and the current log; a negative
// number means all lines.
func (r *logReader) copyTail(lines int) error {
	rotated, current, err := logwriter.Open(r.path)
	if err != nil {
		return err
	}
	defer rotated.Close() // harmless for nil
	r.file = current
	if r.readUntil, err = lastRecordTime(rotated); err != nil {
		return err
	}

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

// copyFrom writes a file from an offset on. A nil file is empty. The lines before the offset count for the numbers of the lines.
func (r *logReader) copyFrom(file *os.File, offset int64) error {
	if file == nil {
		return nil
	}

	if r.out.showNumbers {
		skipped, _, err := findLine(file, 0, offset, -1)
		if err != nil {
			return err
		}
		r.out.number += skipped
	}

	_, err := file.Seek(offset, io.SeekStart)
	if err == nil {
		_, err = io.Copy(&r.out, file)
	}
	return err
}

// copyNew writes the output since the last call. copyNew follows rotations.
func (r *logReader) copyNew() (written int64, err error) {
	for {
		if r.file == nil {
			if err := r.openNext(); err != nil || r.file == nil {
				return written, err
			}
		}

		rotated, err := r.isRotated() // checked before the read: a rotated file doesn't grow
		if err != nil {
			return written, err
		}

		n, err := io.Copy(&r.out, r.file)
		written += n
		if err != nil || !rotated {
			return written, err
		}
		if r.readUntil, err = lastRecordTime(r.file); err != nil {
			return written, err
		}

		r.file.Close()
		r.file = nil
		r.out.rest = nil
	}
}

// openNext opens the current file, if there is one. A slow client may have missed whole files since the previous one, so
// openNext first writes what's left of them in the rotated file, including the note about dropped output.
func (r *logReader) openNext() error {
	rotated, current, err := logwriter.Open(r.path)
	if err != nil {
		return err
	}
	defer rotated.Close() // harmless for nil
	r.file = current
	if current == nil || rotated == nil {
		return nil
	}

	start, end, err := findRecordsAfter(rotated, r.readUntil)
	if err != nil || start == end {
		return err
	}
	if err := r.out.endLine(); err != nil {
		return err
	}
	_, err = io.Copy(&r.out, io.NewSectionReader(rotated, start, end-start))
	return err
}

// findRecordsAfter returns the offsets of the records at the end of a file that were written after a time.
func findRecordsAfter(file *os.File, after time.Time) (start, end int64, err error) {
	records := bufio.NewReaderSize(file, tailWindow) // larger than a record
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

// lastRecordTime returns when the last record of a file was written. A nil file is empty.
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

// isRotated reports whether the open file was rotated. If the file was truncated,
// isRotated seeks to its beginning.
func (r *logReader) isRotated() (bool, error) {
	open, err := r.file.Stat()
	if err != nil {
		return false, err
	}

	at, err := r.file.Seek(0, io.SeekCurrent)
	if err != nil {
		return false, err
	}

	if open.Size() < at {
		r.out.rest = nil
		if _, err := r.file.Seek(0, io.SeekStart); err != nil {
			return false, err
		}
	}

	current, err := os.Stat(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil // the new file isn't created yet, or the log was deleted
	}
	return err == nil && !os.SameFile(open, current), err
}

// tailStart returns the offset of the last lines of a file, and how many of the requested lines the file lacks. A
// negative value of lines means all lines.
func tailStart(file *os.File, lines int) (start int64, missing int, err error) {
	if file == nil || lines < 0 {
		return 0, lines, nil
	}

	end, err := file.Seek(0, io.SeekEnd)
	if err != nil || lines == 0 {
		return end, 0, err
	}

	for window := int64(tailWindow); ; window *= 4 {
		begin := max(0, end-window)
		found, _, err := findLine(file, begin, end, -1)
		if err != nil || begin == 0 && found <= lines {
			return 0, lines - found, err
		}
		if found >= lines {
			_, start, err = findLine(file, begin, end, found-lines)
			return start, 0, err
		}
	}
}

// findLine returns how many lines begin in a part of a file, or stops at the line with the given index (from 0) and
// returns its offset. With index -1, findLine only counts. The file has records in the CRI log format: each record ends
// with \n, and one line of output can span several records.
func findLine(file *os.File, begin, end int64, index int) (lines int, offset int64, err error) {
	records := bufio.NewReaderSize(io.NewSectionReader(file, begin, end-begin), tailWindow) // larger than a record
	isStart := begin == 0
	for offset = begin; ; {
		record, err := records.ReadSlice('\n')
		if errors.Is(err, io.EOF) { // the last record may be incomplete
			return lines, offset, nil
		}
		if err != nil {
			return lines, offset, err
		}

		if isStart {
			if lines == index {
				return lines, offset, nil
			}
			lines++
		}

		// The part may begin within a record, so it is unknown whether that first record ends a line.
		isStart = (begin == 0 || offset > begin) && !crilog.Parse(record).IsPartial
		offset += int64(len(record))
	}
}
