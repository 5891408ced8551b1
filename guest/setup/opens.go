package setup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path"
	"time"

	"golang.org/x/sys/unix"
)

// openWatcher records which of a snapshot's files are opened, with inotify. Access times alone miss O_NOATIME, and on
// overlayfs also copy_file_range and reflinks, which GNU cp and cat use.
type openWatcher struct {
	*snapshot
	dirs   map[uint32]string // by watch descriptor
	opened map[string]bool
	err    error // opened is incomplete
}

// watchOpens starts watching. stop returns the opened paths, or an error if it may have missed any.
func (s *snapshot) watchOpens() (stop func() (map[string]bool, error)) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return func() (map[string]bool, error) { return nil, os.NewSyscallError("inotify_init", err) }
	}
	w := &openWatcher{snapshot: s, dirs: map[uint32]string{}, opened: map[string]bool{}}
	for name, e := range s.entries {
		if e.version == "" && w.err == nil {
			watch, err := unix.InotifyAddWatch(fd, path.Join(s.dir, name), unix.IN_OPEN)
			w.dirs[uint32(watch)], w.err = name, os.NewSyscallError("inotify_add_watch", err) // #nosec G115 -- negative only with an error
		}
	}
	events, done := os.NewFile(uintptr(fd), "inotify"), make(chan struct{}) // #nosec G115 -- not negative
	go func() {
		defer close(done)
		w.readUntil(os.ErrDeadlineExceeded, events.Read)
		w.readUntil(unix.EAGAIN, func(p []byte) (int, error) { return unix.Read(fd, p) }) // what's still queued
	}()
	return func() (map[string]bool, error) {
		defer events.Close()
		if err := events.SetReadDeadline(time.Unix(1, 0)); err != nil {
			return nil, err
		}
		<-done
		return w.opened, w.err
	}
}

func (w *openWatcher) readUntil(end error, read func([]byte) (int, error)) {
	buffer := make([]byte, 256<<10)
	for w.err == nil {
		n, err := read(buffer)
		if errors.Is(err, end) {
			return
		}
		w.err = err
		w.record(buffer[:max(n, 0)])
	}
}

// record parses a series of struct inotify_event; see inotify(7).
func (w *openWatcher) record(events []byte) {
	for len(events) > 0 {
		field := func(i int) uint32 { return binary.NativeEndian.Uint32(events[4*i:]) }
		watch, mask, end := field(0), field(1), unix.SizeofInotifyEvent+field(3)
		if mask&unix.IN_Q_OVERFLOW != 0 {
			w.err = errors.New("inotify queue overflowed")
		}
		if name := path.Join(w.dirs[watch], string(bytes.TrimRight(events[unix.SizeofInotifyEvent:end], "\x00"))); w.has(name) {
			w.opened[name] = true
		}
		events = events[end:]
	}
}
