// Package filewrites notices when a container writes to one of its user's files, as opposed to a log.
//
// The kernel's I/O counters can't tell the two apart, so this package uses fanotify, which names the file. It watches
// the container's own mounts. Other containers that write to the same share or cache use other mounts, and aren't seen.
package filewrites

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"berth/internal/retry"
)

const (
	// maxEvents limits the events in one read. Each comes with an open file.
	maxEvents = 256

	// readInterval is the pause after reading events that were all about logs. In the meantime, the kernel merges a
	// process's writes to a file into one event, so that a busy log costs next to nothing.
	readInterval = 200 * time.Millisecond
)

// memoryFilesystems are the writable kinds of mount in a container that don't hold its user's files.
var memoryFilesystems = []string{"cgroup", "cgroup2", "devpts", "devtmpfs", "mqueue", "proc", "ramfs", "sysfs", "tmpfs"}

// Await returns nil as soon as a container writes to a file that isn't a log or a server's own state. Writes to mapped
// memory aren't seen. pids are the container's processes. If ctx is done first, Await returns its error.
func Await(ctx context.Context, pids []int) error {
	const eventFlags = unix.O_RDONLY | unix.O_NONBLOCK | unix.O_CLOEXEC | unix.O_LARGEFILE
	fd, err := unix.FanotifyInit(unix.FAN_CLASS_NOTIF|unix.FAN_CLOEXEC|unix.FAN_NONBLOCK, eventFlags)
	if err != nil {
		return os.NewSyscallError("fanotify_init", err)
	}
	events := os.NewFile(uintptr(fd), "fanotify") // #nosec G115 -- not negative
	defer events.Close()

	if err := watchMounts(fd, pids); err != nil {
		return err
	}

	// A deadline in the past interrupts a read.
	stop := context.AfterFunc(ctx, func() { _ = events.SetReadDeadline(time.Unix(1, 0)) }) // it fails once closed
	defer stop()

	buffer := make([]byte, maxEvents*unix.FAN_EVENT_METADATA_LEN)
	for ctx.Err() == nil {
		n, err := events.Read(buffer)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}

		// Any other error means that the kernel couldn't open the file that was written, as on NFS with root_squash.
		// It may be the user's.
		if err != nil || hasUserFile(buffer[:n]) {
			return nil
		}
		retry.Sleep(ctx, readInterval, nil)
	}
	return ctx.Err()
}

// watchMounts adds the writable mounts of the container that has the given processes to a fanotify group.
func watchMounts(group int, pids []int) error {
	root, mounts, err := openRoot(pids)
	if err != nil {
		return err
	}
	defer root.Close()

	for _, mount := range mounts {
		if !strings.HasPrefix(mount.Options, "rw") || slices.Contains(memoryFilesystems, mount.FSType) {
			continue
		}

		// The container can rename its directories, so don't let a symlink lead to one of the host's mounts.
		how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_SYMLINKS}
		fd, err := unix.Openat2(int(root.Fd()), mount.Mountpoint, &how) // #nosec G115 -- a file descriptor
		if errors.Is(err, unix.ENOENT) {
			continue // another mount hides it
		}
		if err != nil {
			return fmt.Errorf("open %s: %w", mount.Mountpoint, err)
		}

		err = unix.FanotifyMark(group, unix.FAN_MARK_ADD|unix.FAN_MARK_MOUNT, unix.FAN_MODIFY, unix.AT_FDCWD, pathOf(fd))
		_ = unix.Close(fd) // nothing was written to it
		if err != nil {
			return fmt.Errorf("watch %s: %w", mount.Mountpoint, err)
		}
	}
	return nil
}

// openRoot returns the root directory and the mounts of the container that has the given processes.
func openRoot(pids []int) (*os.File, []*mountinfo.Info, error) {
	hostRoot, err := os.Stat("/")
	if err != nil {
		return nil, nil, err
	}

	for _, pid := range pids {
		root, err := os.OpenFile(fmt.Sprintf("/proc/%d/root", pid), unix.O_PATH, 0)
		if err != nil {
			continue // it has exited
		}

		// runc joins the container's cgroup before it enters the container.
		if info, err := root.Stat(); err == nil && !os.SameFile(info, hostRoot) {
			if mounts, err := readMounts(pid); err == nil {
				return root, mounts, nil
			}
		}
		root.Close()
	}
	return nil, nil, errors.New("the container has no processes")
}

func readMounts(pid int) ([]*mountinfo.Info, error) {
	file, err := os.Open(fmt.Sprintf("/proc/%d/mountinfo", pid))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return mountinfo.GetMountsFromReader(file, nil)
}

// hasUserFile reports whether any of the fanotify events is about a user's file. It closes the events' files.
func hasUserFile(events []byte) (found bool) {
	for len(events) > 0 {
		var event unix.FanotifyEventMetadata
		if _, err := binary.Decode(events, binary.NativeEndian, &event); err != nil {
			break // the kernel only returns whole events
		}
		events = events[event.Event_len:]

		if event.Fd == unix.FAN_NOFD { // the queue has overflowed with writes to thousands of files
			found = true
			continue
		}
		found = found || isUserFile(int(event.Fd), int(event.Pid))
		_ = unix.Close(int(event.Fd)) // it was opened for reading
	}
	return found
}

// isUserFile reports whether the file that process pid has written is anything but a log or a server's own state.
func isUserFile(fd, pid int) bool {
	name, _ := os.Readlink(pathOf(fd)) // a file without a name counts as the user's
	if isLogOrServerState(strings.TrimSuffix(name, " (deleted)")) {
		return false
	}

	// A file that a process has as its stderr is its log, whatever it's called. That doesn't hold for stdout, which is
	// how a shell script writes any file.
	file, fileErr := os.Stat(pathOf(fd))
	stderr, stderrErr := os.Stat(fmt.Sprintf("/proc/%d/fd/2", pid))
	return fileErr != nil || stderrErr != nil || !os.SameFile(file, stderr)
}

// pathOf returns a path that leads to one of this process's open files.
func pathOf(fd int) string { return fmt.Sprintf("/proc/self/fd/%d", fd) }
