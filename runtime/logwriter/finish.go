package logwriter

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/retry"
)

// The log writer is a process that copies a container's output from two pipes to a file. containerd's shim keeps those
// pipes open until the container is deleted, so the writer has to be told that no more output will come. The writer
// holds a lock, from which Finish learns its PID, and exits after it receives finishSignal.
const (
	finishSignal = unix.SIGWINCH // ignored by default, in case the PID was reused

	// DrainTime is how long a writer may take to finish. containerd waits 12s when it deletes a container.
	DrainTime = 15 * time.Second
)

// Finish tells a log's writer to store what's left in its pipes and exit. It waits up to DrainTime, and reports whether
// the log is complete. The container must have no processes left.
func Finish(ctx context.Context, path string) bool {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	defer dir.Close()

	// The writer has exited once its lock is gone. Until then, keep signaling it.
	var lockErr error
	done := retry.Poll(ctx, time.Millisecond, DrainTime, func() bool {
		lock := lockOf(path, unix.F_WRLCK)
		// F_OFD_GETLK takes no lock. It fills in lock with the writer's conflicting one, or sets Type to F_UNLCK.
		lockErr = unix.FcntlFlock(dir.Fd(), unix.F_OFD_GETLK, lock)
		if lock.Pid > 0 {
			_ = unix.Kill(int(lock.Pid), finishSignal) // fails if the writer has just exited
		}
		return lockErr != nil || lock.Type == unix.F_UNLCK
	})
	return done && lockErr == nil
}

// NoteRunning adds a message from berth to the log of a running container, as if the container had written it to
// stderr. It never blocks, and reports whether it succeeded.
func NoteRunning(path, text string) bool {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return false
	}
	defer dir.Close()

	lock := lockOf(path, unix.F_WRLCK)
	if err := unix.FcntlFlock(dir.Fd(), unix.F_OFD_GETLK, lock); err != nil || lock.Pid <= 0 {
		return false
	}

	// Reach the pipe through the writer, because the container can point its own descriptors at any file. Check that
	// it's really a pipe, in case the writer has just exited and its PID was reused.
	const stderrPipe = 4 // the writer's descriptor for the container's stderr
	name := fmt.Sprintf("/proc/%d/fd/%d", lock.Pid, stderrPipe)
	if info, err := os.Stat(name); err != nil || info.Mode().Type() != os.ModeNamedPipe {
		return false
	}

	fd, err := unix.Open(name, unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)

	_, err = unix.Write(fd, []byte("berth: "+text+"\n"))
	return err == nil
}

// lockLog marks this process as the log's writer. It takes a POSIX lock, which is released as soon as the process
// closes any descriptor for the log's directory.
func lockLog(path string) (io.Closer, error) {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	return dir, unix.FcntlFlock(dir.Fd(), unix.F_SETLK, lockOf(path, unix.F_RDLCK))
}

// lockOf returns the byte-range lock that stands for a log. It covers one byte of the log's directory, at an offset
// hashed from the file name. A lock on the file itself wouldn't survive rotation.
func lockOf(path string, kind int16) *unix.Flock_t {
	hash := fnv.New64a()
	hash.Write([]byte(filepath.Base(path)))
	return &unix.Flock_t{Type: kind, Start: int64(hash.Sum64() >> 2), Len: 1} // #nosec G115 -- 62 bits
}

// pipe reads one of a container's output streams.
type pipe struct {
	fd   int
	file *os.File
}

func openPipe(fd int) pipe {
	// The pipe is owned by root on the host, so without this the container couldn't open /dev/stdout. It's safe,
	// because other users can't reach the pipe through /proc.
	_ = unix.Fchmod(fd, 0o666)

	// Nonblocking mode enables the read deadline that finish sets. If this fails, the log still ends when the container
	// is deleted.
	_ = unix.SetNonblock(fd, true)

	return pipe{fd: fd, file: os.NewFile(uintptr(fd), "output")} // #nosec G115 -- not negative
}

// finish makes Read return io.EOF once the pipe is empty.
func (p pipe) finish() { _ = p.file.SetReadDeadline(time.Now()) }

func (p pipe) Read(buffer []byte) (int, error) {
	n, err := p.file.Read(buffer)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}

	// finish was called. The expired deadline fails every read on p.file, so drain the descriptor directly. An error
	// here means that the pipe is empty or broken, and either one ends the stream.
	n, _ = unix.Read(p.fd, buffer)
	if n <= 0 {
		return 0, io.EOF
	}
	return n, nil
}
