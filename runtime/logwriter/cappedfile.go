package logwriter

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/words"
	"berth/runtime/crilog"
)

// CappedFile is a log made of a current file and a rotated file, each at most Limit bytes. When the output doesn't fit,
// it keeps the beginning and the end. Each line is stored as a record in the format of package crilog.
//
// Write never returns an error. Output that can't be stored is dropped, and a note about the gap is written later. A
// note is a line that berth itself adds to the log.
type CappedFile struct {
	Path  string
	Limit int64

	mu      sync.Mutex
	file    *os.File
	size    int64 // bytes in the current file
	midLine bool  // whether the last record is a partial line
	dropped int64 // bytes of output lost since the last successful write
	dropErr error // the most recent write error

	// The rate note (rateNote) says that the container is being throttled for writing too much. It appears at most once
	// per file and never splits a line, so it may have to wait for the current line to end.
	hasRateNote bool // whether the current file already contains it
	rateNoteDue bool // whether it's waiting to be written
}

// Write logs p as stderr output. It always succeeds.
func (c *CappedFile) Write(p []byte) (int, error) {
	c.record(crilog.Stderr, p)
	return len(p), nil
}

// record logs a chunk of output from stream, along with any pending notes. It counts what it can't store as dropped.
func (c *CappedFile) record(stream string, output []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// The note about earlier losses has to come before any new output.
	if !c.writeDropNote() {
		c.dropped += int64(len(output))
		return
	}

	var stored int
	firstLineEnd := bytes.IndexByte(output, '\n') + 1 // 0 if there's no newline
	if c.rateNoteDue && firstLineEnd > 0 {
		// Finish the current line first, so that the note doesn't split it.
		stored = c.store(stream, output[:firstLineEnd])
		c.writeDueRateNote()
		stored += c.store(stream, output[firstLineEnd:])
	} else {
		stored = c.store(stream, output)
	}
	c.dropped += int64(len(output) - stored)
}

// writeDropNote writes a note if any output was dropped. It returns false if the note can't be written yet.
func (c *CappedFile) writeDropNote() bool {
	if c.dropped == 0 {
		return true
	}

	note := fmt.Sprintf("berth: dropped %d bytes of output: %v", c.dropped, c.dropErr)
	if !c.writeNote(note) {
		return false
	}
	c.dropped = 0
	return true
}

// writeRateNote adds the rate note, unless the current file has it. In the middle of a line, it only marks it as due.
func (c *CappedFile) writeRateNote() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.rateNoteDue = !c.hasRateNote
	if !c.midLine {
		c.writeDueRateNote()
	}
}

// writeDueRateNote writes rateNote if it's pending.
func (c *CappedFile) writeDueRateNote() {
	if c.rateNoteDue {
		c.hasRateNote = c.writeNote(rateNote)
		c.rateNoteDue = false
	}
}

// writeNote writes a message from berth on a line of its own, and reports whether it succeeded.
func (c *CappedFile) writeNote(text string) bool {
	text += "\n"
	if c.midLine {
		text = "\n" + text
	}
	stored := c.store(crilog.Stderr, []byte(text))
	return stored == len(text)
}

// store writes each line of output as a CRI log record, and returns how many bytes of output it wrote.
func (c *CappedFile) store(stream string, output []byte) (stored int) {
	var records []byte
	now := time.Now()
	for line := range bytes.Lines(output) {
		// Write the batch once it's large, or if this line would push the file past its limit.
		sizeWithLine := len(records) + crilog.HeaderSize + len(line) + 1
		batchFull := c.size+int64(sizeWithLine) > c.Limit || len(records) > logChunkSize
		if len(records) > 0 && batchFull {
			stored += c.write(records)
			records = records[:0]
			// The next batch may go to a new file. Readers that follow the log use timestamps to tell which file a
			// record came from.
			now = time.Now()
		}
		records = crilog.Append(records, now, stream, line)
	}
	stored += c.write(records)
	return stored
}

// write writes as many of the encoded records as it can, rotating the file first if they don't fit. It returns how many
// bytes of container output it wrote, not counting the record headers.
func (c *CappedFile) write(records []byte) (output int) {
	if c.file == nil {
		c.open()
	}
	overLimit := c.size > 0 && c.size+int64(len(records)) > c.Limit
	if c.file != nil && overLimit {
		c.rotate()
	}
	if c.file == nil {
		return 0
	}

	n, err := c.file.Write(records)
	if err != nil {
		c.dropErr = err

		// Cut off the incomplete record. The write error is the one to report, even if this fails too.
		n = bytes.LastIndexByte(records[:n], '\n') + 1
		_ = c.file.Truncate(c.size + int64(n))
	}
	c.size += int64(n)

	// Count the output that was written, and remember whether it ended in the middle of a line.
	for line := range bytes.Lines(records[:n]) {
		record := crilog.Parse(line)
		output += len(record.Text)
		c.midLine = record.IsPartial
	}
	return output
}

// open opens or creates the current file. On failure, it sets c.dropErr and leaves c.file nil.
func (c *CappedFile) open() {
	file, err := os.OpenFile(c.Path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		c.dropErr = err
		return
	}

	// Mark the log as open until Close, so that NoteKilledWriter can tell if the writer was killed. If this fails,
	// NoteKilledWriter just won't add its note.
	_ = unix.Setxattr(c.Path, openAttribute, nil, 0)

	c.file = file
	c.size = 0
	if info, err := file.Stat(); err == nil {
		c.size = info.Size()
	}
}

// rotate moves the current file's contents to the rotated file and starts a new current file.
func (c *CappedFile) rotate() {
	c.hasRateNote = false
	err := rotate(c.Path, c.Limit)
	if err == nil {
		_ = c.file.Close() // its contents are in the rotated file now
		c.file = nil
		c.open()
		return
	}

	// Rotation failed. The log must never exceed its limit, and the newest output matters most, so empty the current
	// file and leave a note.
	text := fmt.Sprintf("berth: warning: dropped the previous %s of the log: %v\n", words.Bytes(c.size), err)
	if endsMidLine(c.Path + RotatedSuffix) {
		text = "\n" + text
	}
	note := crilog.Append(nil, time.Now(), crilog.Stderr, []byte(text))

	// If these fail, the next write reports the problem.
	_ = c.file.Truncate(0)
	n, _ := c.file.Write(note)
	c.size = int64(n)
}

// Close writes any pending notes and closes the file. It ignores errors, because there's nowhere left to log them.
func (c *CappedFile) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()

	_ = c.writeDropNote()
	c.writeDueRateNote()
	if c.file != nil {
		_ = unix.Removexattr(c.Path, openAttribute)
		_ = c.file.Close()
	}
}

// openAttribute is the extended attribute that marks a log as not yet closed.
const openAttribute = "user.berth.open"

// NoteKilledWriter adds a note to a log whose writer didn't close it. The writer must have exited.
func NoteKilledWriter(path string) {
	if _, err := unix.Getxattr(path, openAttribute, nil); err == nil {
		Note(path, "the log writer on the node was killed, so later output is missing. Writing it may have failed with SIGPIPE")
	}
}

// Note appends a message from berth to a log. The log must not have a running writer.
func Note(path, text string) {
	log := &CappedFile{Path: path, Limit: math.MaxInt64, midLine: endsMidLine(path)}
	log.writeNote("berth: " + text)
	log.Close()
}

// endsMidLine reports whether a log's last record is a partial line or was cut short.
func endsMidLine(path string) bool {
	file, err := os.Open(path) // #nosec G304 -- a log of berth's
	if err != nil {
		return false
	}
	defer file.Close()

	// Read enough of the end to include the whole last record.
	_, _ = file.Seek(-2*logChunkSize, io.SeekEnd) // fails for a shorter file, which is then read from the start
	tail, _ := io.ReadAll(file)                   // on error, use whatever was read
	if len(tail) == 0 {
		return false
	}

	records, terminated := bytes.CutSuffix(tail, []byte("\n"))
	if !terminated {
		return true
	}
	lastRecord := tail[bytes.LastIndexByte(records, '\n')+1:]
	return crilog.Parse(lastRecord).IsPartial
}
