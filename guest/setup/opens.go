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

// eventBufferSize is the most that one read takes from the inotify queue, in bytes.
const eventBufferSize = 256 << 10

// openWatcher uses inotify to record which of a snapshot's files are opened.
//
// It catches the reads that don't update a file's access time: those made with O_NOATIME and, on overlayfs, those made
// with copy_file_range or reflinks, which GNU cp and cat use.
type openWatcher struct {
	*snapshot

	dirs   map[uint32]string // relative paths of the watched directories, keyed by watch descriptor
	opened map[string]bool   // relative paths that have been opened

	// err is set if an event may have been missed, which means that opened is incomplete.
	err error
}

// watchOpens starts recording which of the snapshot's files are opened. The caller must call stop, which returns their
// relative paths. If any open may have been missed, including because watching never started, stop returns an error.
func (s *snapshot) watchOpens() (stop func() (opened map[string]bool, err error)) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return func() (map[string]bool, error) {
			return nil, os.NewSyscallError("inotify_init", err)
		}
	}

	w := &openWatcher{snapshot: s, dirs: map[uint32]string{}, opened: map[string]bool{}}
	w.err = w.addWatches(fd)

	// Read events while the scripts run, so that the kernel's queue doesn't overflow.
	events := os.NewFile(uintptr(fd), "inotify") // #nosec G115 -- not negative
	done := make(chan struct{})
	go func() {
		defer close(done)

		// Wait for events until stop sets a deadline.
		w.readUntil(os.ErrDeadlineExceeded, events.Read)

		// Past its deadline, events.Read fails even if events are still queued, so read the rest from the descriptor.
		w.readUntil(unix.EAGAIN, func(p []byte) (int, error) {
			return unix.Read(fd, p)
		})
	}()

	return func() (map[string]bool, error) {
		defer events.Close()

		// A deadline in the past interrupts the goroutine's blocked read.
		if err := events.SetReadDeadline(time.Unix(1, 0)); err != nil {
			return nil, err
		}
		<-done
		return w.opened, w.err
	}
}

// addWatches adds each of the snapshot's directories to the inotify instance fd. A watch only covers the files directly
// in its directory.
func (w *openWatcher) addWatches(fd int) error {
	for name, e := range w.entries {
		if !e.isDir() {
			continue
		}

		watch, err := unix.InotifyAddWatch(fd, path.Join(w.dir, name), unix.IN_OPEN)
		if err != nil {
			return os.NewSyscallError("inotify_add_watch", err)
		}
		w.dirs[uint32(watch)] = name // #nosec G115 -- negative only with an error
	}
	return nil
}

// readUntil reads and records events until read returns stopErr. Any other error is stored in w.err, and nothing more
// is read once that is set.
func (w *openWatcher) readUntil(stopErr error, read func([]byte) (int, error)) {
	buffer := make([]byte, eventBufferSize)
	for w.err == nil {
		n, err := read(buffer)
		if errors.Is(err, stopErr) {
			return
		}
		if err != nil {
			w.err = err
			return
		}
		w.record(buffer[:n])
	}
}

// record parses a buffer of inotify events, and adds the paths that they name to w.opened.
func (w *openWatcher) record(events []byte) {
	for len(events) > 0 {
		// An event starts with four 32-bit fields: wd, mask, cookie and len. They're followed by len bytes that hold
		// the file's name, padded with NULs. See inotify(7).
		watch := binary.NativeEndian.Uint32(events[0:])
		mask := binary.NativeEndian.Uint32(events[4:])
		nameLen := binary.NativeEndian.Uint32(events[12:])
		size := unix.SizeofInotifyEvent + nameLen
		base := bytes.TrimRight(events[unix.SizeofInotifyEvent:size], "\x00")

		if mask&unix.IN_Q_OVERFLOW != 0 {
			w.err = errors.New("inotify queue overflowed")
		}

		// Ignore files that were created after the snapshot.
		name := path.Join(w.dirs[watch], string(base))
		if w.has(name) {
			w.opened[name] = true
		}

		events = events[size:]
	}
}
