package containerd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"berth/model/process"
)

const (
	// pipeBuffer is the size of each read, in bytes. It's also the capacity of each pipe, if the kernel allows that.
	pipeBuffer = 256 << 10

	// quietTime is how long copyStream waits for more output after the process exits, if another process is holding the
	// pipe open.
	quietTime = time.Second

	// discardPause is the delay between reads of output that's being thrown away.
	discardPause = 10 * time.Millisecond
)

// Names of the FIFOs in an execDir.
const (
	stdinName  = "stdin"
	stdoutName = "stdout"
	stderrName = "stderr"
)

// pipes are the FIFOs for an exec process's standard streams. The other ends belong to the shim, the process that
// containerd runs alongside each container. Each output is read in three phases:
//  1. While the process runs, copyStream copies the output to the caller.
//  2. After markExited, copyStream copies what's left. A background process may be holding the pipe open, so this phase
//     also ends after quietTime without output.
//  3. discard reads until the shim closes the pipe, because a full pipe would block the shim.
type pipes struct {
	// Each path is empty if the process doesn't have that stream.
	stdinPath, stdoutPath, stderrPath string

	stdin         *os.File   // the write end, or nil if the process gets no input
	stdinRead     *os.File   // the read end, which keeps written data around until the shim reads it
	outputs       []*os.File // the read ends
	outputWriters []*os.File // the write ends, kept open so that reads don't see EOF before the shim opens the pipes

	reading    sync.WaitGroup // tracks the goroutines that read the outputs
	exited     atomic.Bool    // the process has exited
	heldOpen   atomic.Bool    // another process held an output open after the exit
	discarding atomic.Bool    // the caller doesn't want any more output
}

// newPipes creates an exec process's FIFOs in dir. A process on a terminal has no separate stderr.
func newPipes(dir string, terminal, hasInput bool) (_ *pipes, err error) {
	p := &pipes{}
	defer func() {
		if err != nil {
			p.close()
		}
	}()

	p.stdoutPath, err = p.addOutput(dir, stdoutName)
	if err != nil {
		return nil, err
	}

	if !terminal {
		p.stderrPath, err = p.addOutput(dir, stderrName)
		if err != nil {
			return nil, err
		}
	}

	if hasInput {
		p.stdinPath, p.stdinRead, p.stdin, err = makePipe(dir, stdinName)
	}
	return p, err
}

func (p *pipes) addOutput(dir, name string) (path string, err error) {
	path, read, write, err := makePipe(dir, name)
	if err != nil {
		return "", err
	}
	p.outputs = append(p.outputs, read)
	p.outputWriters = append(p.outputWriters, write)
	return path, nil
}

// makePipe creates a FIFO and opens both ends. It opens the read end first, because a nonblocking open of the write end
// fails if there's no reader.
func makePipe(dir, name string) (path string, read, write *os.File, err error) {
	path = filepath.Join(dir, name)
	if err := unix.Mkfifo(path, 0o600); err != nil {
		return "", nil, nil, &os.PathError{Op: "mkfifo", Path: path, Err: err}
	}

	read, err = os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return "", nil, nil, err
	}
	write, err = os.OpenFile(path, os.O_WRONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		read.Close()
		return "", nil, nil, err
	}

	// Try to enlarge the pipe. The kernel may refuse, because it limits the total capacity of a user's pipes, but a
	// smaller pipe is just slower.
	withDescriptor(read, func(fd uintptr) {
		_, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, pipeBuffer)
	})
	return path, read, write, nil
}

// withDescriptor calls use with a pipe's file descriptor, unless the pipe is closed. Unlike File.Fd, it keeps the
// pipe's deadlines working.
func withDescriptor(pipe *os.File, use func(fd uintptr)) {
	if raw, err := pipe.SyscallConn(); err == nil {
		_ = raw.Control(use)
	}
}

// closeOutputWriters closes our write ends of the outputs. After that, each output reaches EOF when the shim closes its
// own write end.
func (p *pipes) closeOutputWriters() {
	for _, file := range p.outputWriters {
		file.Close()
	}
}

// close closes all pipes, which unblocks any pending reads and writes.
func (p *pipes) close() {
	p.closeOutputWriters()
	p.closeInput()
	for _, output := range p.outputs {
		output.Close()
	}
}

func (p *pipes) closeInput() {
	if p.stdin != nil {
		p.stdin.Close()
		p.stdinRead.Close()
	}
}

// copyOutput starts copying the process's output to streams, and closes drained when it's done. If a writer fails, it
// calls fail and discards the rest. All output must be read, because a shim that can't write never closes the pipe.
func (p *pipes) copyOutput(streams process.ExecStreams, fail func(error)) (drained <-chan struct{}) {
	writers := []io.Writer{streams.Stdout, streams.Stderr}
	var copying sync.WaitGroup
	copying.Add(len(p.outputs))
	for i, output := range p.outputs {
		p.reading.Go(func() {
			writer := cmp.Or(writers[i], io.Discard)
			if err := p.copyStream(writer, output); err != nil {
				fail(fmt.Errorf("write output: %w", err))
				_ = p.copyStream(io.Discard, output) // writing to io.Discard can't fail
			}
			copying.Done()
			discard(output)
		})
	}

	done := make(chan struct{})
	go func() {
		copying.Wait()
		close(done)
	}()
	return done
}

// waitForShim waits until the shim has closed its ends of the outputs. copyOutput's goroutines keep reading until then,
// because a shim that's blocked in a write never closes the pipes.
func (p *pipes) waitForShim(ctx context.Context) {
	stop := context.AfterFunc(ctx, p.close) // interrupts the reads
	defer stop()
	p.reading.Wait()
}

// discard reads output until EOF, or until the file is closed. It reads slowly, because a process might write forever.
func discard(output *os.File) {
	_ = output.SetReadDeadline(time.Time{})
	buffer := make([]byte, pipeBuffer)
	for {
		if _, err := output.Read(buffer); err != nil {
			return
		}
		time.Sleep(discardPause)
	}
}

// copyStream copies an output to w. It returns when one of these happens:
//   - The output reaches EOF.
//   - The process has exited, and the pipe has been silent for quietTime.
//   - The process has exited, and the caller has wanted no more output for quietTime. The pipe needn't be silent,
//     because another process might write forever.
//
// It only returns errors from w.
func (p *pipes) copyStream(w io.Writer, output *os.File) error {
	buffer := make([]byte, pipeBuffer)
	var discardUntil time.Time // zero as long as the caller wants the output
	for {
		exited := p.exited.Load()
		now := time.Now()
		if exited {
			_ = output.SetReadDeadline(now.Add(quietTime))
		}

		if exited && p.discarding.Load() {
			if discardUntil.IsZero() {
				discardUntil = now.Add(quietTime)
			} else if now.After(discardUntil) {
				p.heldOpen.Store(true)
				return nil
			}
		}

		n, err := output.Read(buffer)
		if n > 0 && !p.discarding.Load() {
			if _, err := w.Write(buffer[:n]); err != nil {
				return err
			}
		}

		if err == nil {
			continue
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			if !exited {
				continue // markExited interrupted a read that began before the exit
			}
			if unreadBytes(output) > 0 {
				continue // data arrived at the last moment
			}
		}

		// The output ended without EOF, so some process still has the write end open.
		p.heldOpen.Store(true)
		return nil
	}
}

// unreadBytes returns the number of bytes in a pipe.
func unreadBytes(pipe *os.File) (n int) {
	withDescriptor(pipe, func(fd uintptr) {
		n, _ = unix.IoctlGetInt(int(fd), unix.TIOCINQ)
	})
	return n
}

// markExited tells copyStream that the process has exited.
func (p *pipes) markExited() {
	p.exited.Store(true)
	for _, output := range p.outputs {
		// Interrupt the pending read. copyStream then sets its own deadline.
		_ = output.SetReadDeadline(time.Now())
	}
}
