package runio

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"os"

	"berth/runtime/crilog"
)

// rotatedSuffix is added to the path of a log to get the path of its rotated file.
const rotatedSuffix = ".1"

// tailWindow is the size of a read from the end of a file.
const tailWindow = 64 << 10

// logReader copies the output of one run, which `berth-helper log` writes to a file of
// limited size with one rotated file. The log needn't exist yet.
type logReader struct {
	path string
	out  lineWriter
	file *os.File // nil: not created yet
}

func (r *logReader) close() { r.file.Close() } // harmless for nil

// copyTail writes the last lines of the rotated and the current log; a negative
// number means all lines.
func (r *logReader) copyTail(lines int) (err error) {
	if r.file, err = openIfExists(r.path); err != nil {
		return err
	}
	rotated, err := openIfExists(r.path + rotatedSuffix)
	if err != nil {
		return err
	}
	defer rotated.Close() // harmless for nil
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
			if r.file, err = openIfExists(r.path); err != nil || r.file == nil {
				return written, err
			}
		}
		isRotated, err := r.isRotated() // checked before the read: a rotated file doesn't grow
		if err != nil {
			return written, err
		}
		n, err := io.Copy(&r.out, r.file)
		written += n
		if err != nil || !isRotated {
			return written, err
		}
		r.file.Close()
		r.file, r.out.rest = nil, nil
	}
}

// isRotated reports whether the open file was renamed. If the file was truncated,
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

// openIfExists opens a file for reading. The result is nil if there is no such file.
func openIfExists(path string) (*os.File, error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return file, err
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
