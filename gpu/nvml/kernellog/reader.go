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
	read   func(fd int, buffer []byte) (int, error)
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
		if line, rest, isWhole := bytes.Cut(r.unread, []byte("\n")); isWhole {
			r.unread = rest
			if next, isRecord := parseRecord(line); isRecord {
				return next, true, nil
			}
			continue
		}

		kept := copy(r.buffer, r.unread) % bufferSize // a line that fills the buffer is dropped
		n, err := r.read(r.fd, r.buffer[kept:])
		r.unread = r.buffer[:kept+max(n, 0)]
		switch {
		case errors.Is(err, unix.EPIPE):
			// Unread records were overwritten. The next read returns the oldest one that's left.
			r.hasGap = true
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EAGAIN) || err == nil && n == 0:
			return record{}, false, nil
		case err != nil:
			return record{}, false, err
		}
	}
}

// parseRecord parses a line of the form "PRIORITY,SEQUENCE,TIME,FLAGS;TEXT". It rejects the property lines that can
// follow a record, which start with a space. It ignores the flags, because the driver writes all of its lines as
// continuations.
func parseRecord(line []byte) (_ record, ok bool) {
	header, text, hasText := bytes.Cut(line, []byte(";"))
	priorityText, header, _ := bytes.Cut(header, []byte(","))
	sequenceText, _, _ := bytes.Cut(header, []byte(","))
	_, priorityErr := strconv.ParseUint(string(priorityText), 10, 32)
	sequence, sequenceErr := strconv.ParseUint(string(sequenceText), 10, 64)
	return record{sequence, text}, hasText && priorityErr == nil && sequenceErr == nil
}
