// Package kernellog reads NVIDIA driver errors from the kernel log (/dev/kmsg). The log covers what NVML misses: errors
// while berthd was down, NVSwitch errors, and NVLink error details.
package kernellog

import (
	"bytes"
	"errors"
	"io/fs"
	"strconv"

	"golang.org/x/sys/unix"
)

// record is an entry in the kernel log.
type record struct {
	sequence uint64
	// text is valid only until the next read. The kernel escapes unprintable bytes in it, as in \x0a.
	text []byte
}

// bufferSize is larger than the longest record, because the kernel refuses to return a partial record.
const bufferSize = 16 << 10

// reader reads records from /dev/kmsg, or from a file in the same format. It never blocks.
type reader struct {
	fd     int
	read   func(fd int, buffer []byte) (int, error) // unix.Read, except in tests
	buffer []byte
	unread []byte // the part of buffer that next hasn't returned
	// hasGap reports that the kernel has overwritten records before they were read.
	hasGap bool
}

func openReader(path string) (*reader, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return &reader{fd: fd, read: unix.Read, buffer: make([]byte, bufferSize)}, nil
}

// next returns the next record. ok is false if there are no more records right now.
func (r *reader) next() (_ record, ok bool, _ error) {
	for {
		if line, rest, found := bytes.Cut(r.unread, []byte("\n")); found {
			r.unread = rest
			if next, ok := parseRecord(line); ok {
				return next, true, nil
			}
			continue
		}

		// Move any partial line to the front of the buffer, and read more after it.
		kept := copy(r.buffer, r.unread)
		if kept == bufferSize {
			kept = 0 // drop a line that fills the whole buffer
		}
		n, err := r.read(r.fd, r.buffer[kept:])
		if n < 0 {
			n = 0 // read returns -1 on error
		}
		r.unread = r.buffer[:kept+n]

		switch {
		case errors.Is(err, unix.EPIPE):
			// Unread records were overwritten. The next read returns the oldest one that's left.
			r.hasGap = true
		case errors.Is(err, unix.EINTR):
			// Try again.
		case errors.Is(err, unix.EAGAIN):
			return record{}, false, nil
		case err != nil:
			return record{}, false, err
		case n == 0:
			return record{}, false, nil // end of a regular file
		}
	}
}

// parseRecord parses a line of the form "PRIORITY,SEQUENCE,TIME,FLAGS;TEXT". It rejects the property lines that can
// follow a record, which start with a space. It ignores the flags, because the NVIDIA driver flags every line as a
// continuation of the previous one.
func parseRecord(line []byte) (_ record, ok bool) {
	header, text, ok := bytes.Cut(line, []byte(";"))
	if !ok {
		return record{}, false
	}

	priorityText, rest, _ := bytes.Cut(header, []byte(","))
	if _, err := strconv.ParseUint(string(priorityText), 10, 32); err != nil {
		return record{}, false
	}

	sequenceText, _, _ := bytes.Cut(rest, []byte(","))
	sequence, err := strconv.ParseUint(string(sequenceText), 10, 64)
	if err != nil {
		return record{}, false
	}
	return record{sequence, text}, true
}
