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

// CappedFile is a log that consists of a current and a rotated file, each of at most Limit bytes. It keeps the beginning
// and the end of the output. Write never returns an error: output that can't be stored is dropped, and a note about the
// gap follows later.
type CappedFile struct {
	Path  string
	Limit int64

	mu      sync.Mutex
	file    *os.File
	size    int64
	midLine bool  // the last record is partial
	dropped int64 // bytes since the last successful write
	dropErr error // why the latest write has failed

	hasRateNote bool // the current file has rateNote
	rateNoteDue bool
}

func (c *CappedFile) Write(p []byte) (int, error) {
	c.record(crilog.Stderr, p)
	return len(p), nil
}

// record writes a part of the output of a stream.
func (c *CappedFile) record(stream string, output []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	stored := 0
	if c.writeDropNote() {
		if end := bytes.IndexByte(output, '\n') + 1; c.rateNoteDue && end > 0 {
			stored = c.store(stream, output[:end])
			c.writeDueRateNote()
			stored += c.store(stream, output[end:])
		} else {
			stored = c.store(stream, output)
		}
	}
	c.dropped += int64(len(output) - stored)
}

// writeDropNote writes a note if output was dropped. writeDropNote returns false if
// the note can't be written yet.
func (c *CappedFile) writeDropNote() bool {
	if c.dropped == 0 {
		return true
	}
	if !c.writeNote(fmt.Sprintf("berth: dropped %d bytes of output: %v", c.dropped, c.dropErr)) {
		return false
	}
	c.dropped = 0
	return true
}

// writeRateNote notes in the log that the program is slowed down because it writes too much. Each file gets the note
// once, after the current line.
func (c *CappedFile) writeRateNote() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.rateNoteDue = !c.hasRateNote; !c.midLine {
		c.writeDueRateNote()
	}
}

func (c *CappedFile) writeDueRateNote() {
	if c.rateNoteDue {
		c.rateNoteDue, c.hasRateNote = false, c.writeNote(rateNote)
	}
}

// writeNote writes a line of berth's own between the lines of the container.
func (c *CappedFile) writeNote(text string) bool {
	text += "\n"
	if c.midLine {
		text = "\n" + text
	}
	return c.store(crilog.Stderr, []byte(text)) == len(text)
}

// store writes each line of the output as a record in the CRI log format, and returns the number of bytes of the output
// that were written.
func (c *CappedFile) store(stream string, output []byte) (stored int) {
	var records []byte
	now := time.Now()
	for line := range bytes.Lines(output) {
		size := len(records) + crilog.HeaderSize + len(line) + 1
		if len(records) > 0 && (c.size+int64(size) > c.Limit || len(records) > logChunkSize) {
			stored += c.write(records)
			records = records[:0]
			now = time.Now() // followers tell the records of different files apart by their time
		}
		records = crilog.Append(records, now, stream, line)
	}
	return stored + c.write(records)
}

// write writes as many of the records as possible, and returns how many bytes of the program's output the written
// records contain.
func (c *CappedFile) write(records []byte) (output int) {
	if c.file == nil {
		c.open()
	}
	if c.file != nil && c.size > 0 && c.size+int64(len(records)) > c.Limit {
		c.rotate()
	}
	if c.file == nil {
		return 0
	}

	n, err := c.file.Write(records)
	if err != nil {
		c.dropErr = err
		n = bytes.LastIndexByte(records[:n], '\n') + 1
		_ = c.file.Truncate(c.size + int64(n)) // removes an incomplete record
	}

	c.size += int64(n)
	for line := range bytes.Lines(records[:n]) {
		record := crilog.Parse(line)
		output += len(record.Text)
		c.midLine = record.IsPartial
	}
	return output
}

func (c *CappedFile) open() {
	file, err := os.OpenFile(c.Path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		c.dropErr = err
		return
	}
	c.file = file
	c.size = 0
	_ = unix.Setxattr(c.Path, openAttribute, nil, 0) // without it, there's only no note
	if info, err := file.Stat(); err == nil {
		c.size = info.Size()
	}
}

func (c *CappedFile) rotate() {
	c.hasRateNote = false
	err := rotate(c.Path, c.Limit)
	if err == nil {
		_ = c.file.Close()
		c.file = nil
		c.open()
		return
	}

	// The size must never exceed the limit, and the newest output matters most, so the file starts over.
	text := fmt.Sprintf("berth: warning: dropped the previous %s of the log: %v\n", words.Bytes(c.size), err)
	if endsMidLine(c.Path + RotatedSuffix) {
		text = "\n" + text
	}
	_ = c.file.Truncate(0)
	n, _ := c.file.Write(crilog.Append(nil, time.Now(), crilog.Stderr, []byte(text))) // the next write reports a failure
	c.size = int64(n)
}

func (c *CappedFile) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = c.writeDropNote()
	c.writeDueRateNote()
	if c.file != nil {
		_, _ = unix.Removexattr(c.Path, openAttribute), c.file.Close()
	}
}

// openAttribute marks a log that hasn't been closed.
const openAttribute = "user.berth.open"

// NoteKilledWriter adds a note to a log whose writer didn't close it. The writer must have exited.
func NoteKilledWriter(path string) {
	if _, err := unix.Getxattr(path, openAttribute, nil); err == nil {
		Note(path, "the log writer on the node was killed, so later output is missing. Writing it may have failed with SIGPIPE")
	}
}

// Note adds a line of berth's own to a log that has no writer.
func Note(path, text string) {
	log := &CappedFile{Path: path, Limit: math.MaxInt64, midLine: endsMidLine(path)}
	log.writeNote("berth: " + text)
	log.Close()
}

// endsMidLine reports whether a log's last record is partial or torn.
func endsMidLine(path string) bool {
	file, err := os.Open(path) // #nosec G304 -- a log of berth's
	if err != nil {
		return false
	}
	defer file.Close()
	_, _ = file.Seek(-2*logChunkSize, io.SeekEnd) // fails for a shorter file, which is read whole
	tail, _ := io.ReadAll(file)
	records, isWhole := bytes.CutSuffix(tail, []byte("\n"))
	return len(tail) > 0 && (!isWhole || crilog.Parse(tail[bytes.LastIndexByte(records, '\n')+1:]).IsPartial)
}
