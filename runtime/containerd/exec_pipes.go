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
	// pipeBuffer is the size of a read in bytes, and the capacity of a pipe if the kernel allows
	// it.
	pipeBuffer = 256 << 10

	// quietTime is how long copyStream waits for more output after the end of the process, if
	// another process holds the pipe open.
	quietTime = time.Second

	discardPause = 10 * time.Millisecond // between reads of output that nobody wants
)

// Names of the FIFOs in an execDir.
const (
	stdinName  = "stdin"
	stdoutName = "stdout"
	stderrName = "stderr"
)

// pipes are the FIFOs for the standard streams of a process of Exec. At their other ends is the shim, containerd's
// process beside the container. Each output is read in three phases:
//  1. While the process runs, copyStream copies the output to the caller.
//  2. After markEnded, copyStream copies the rest. A background process may hold the pipe open, so a silence of quietTime
//     ends this phase too.
//  3. discard reads until the shim closes the pipe, because a full pipe would block the shim.
type pipes struct {
	stdinPath, stdoutPath, stderrPath string // empty: no such stream

	stdin         *os.File   // writing end; nil: the process gets no input
	stdinRead     *os.File   // reading end; keeps the written bytes until the shim reads them
	outputs       []*os.File // reading ends
	outputWriters []*os.File // writing ends; prevent an EOF until the shim has opened its own

	reading    sync.WaitGroup // the goroutines that read the outputs
	ended      atomic.Bool    // the process has ended
	heldOpen   atomic.Bool    // another process held an output open after the end of the process
	discarding atomic.Bool    // the caller wants no more output
}

func newPipes(dir string, terminal, input bool) (_ *pipes, err error) {
	p := &pipes{}
	defer func() {
		if err != nil {
			p.close()
		}
	}()

	if p.stdoutPath, err = p.addOutput(dir, stdoutName); err != nil {
		return nil, err
	}

	if !terminal {
		if p.stderrPath, err = p.addOutput(dir, stderrName); err != nil {
			return nil, err
		}
	}

	if input {
		p.stdinPath, p.stdinRead, p.stdin, err = makePipe(dir, stdinName)
	}
	return p, err
}

func (p *pipes) addOutput(dir, name string) (path string, err error) {
	path, read, write, err := makePipe(dir, name)
	if err == nil {
		p.outputs = append(p.outputs, read)
		p.outputWriters = append(p.outputWriters, write)
	}
	return path, err
}

// makePipe creates a FIFO and opens both ends. The reading end must be opened first: without a
// reader, a non-blocking open of the writing end fails.
func makePipe(dir, name string) (path string, read, write *os.File, err error) {
	path = filepath.Join(dir, name)
	if err := unix.Mkfifo(path, 0o600); err != nil {
		return "", nil, nil, &os.PathError{Op: "mkfifo", Path: path, Err: err}
	}
	if read, err = os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0); err != nil {
		return "", nil, nil, err
	}
	if write, err = os.OpenFile(path, os.O_WRONLY|unix.O_NONBLOCK, 0); err != nil {
		read.Close()
		return "", nil, nil, err
	}

	// The kernel limits the total capacity of a user's pipes. A small pipe is only slower.
	withDescriptor(read, func(fd uintptr) { _, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, pipeBuffer) })
	return path, read, write, nil
}

// withDescriptor calls use with the descriptor of a pipe, unless the pipe is closed. Unlike File.Fd, withDescriptor
// keeps the deadlines of the pipe working.
func withDescriptor(pipe *os.File, use func(fd uintptr)) {
	if raw, err := pipe.SyscallConn(); err == nil {
		_ = raw.Control(use)
	}
}

// closeOutputWriters closes the writing ends of the outputs in this process. After this, an output
// ends when the shim closes its own writing end.
func (p *pipes) closeOutputWriters() {
	for _, file := range p.outputWriters {
		file.Close()
	}
}

// close closes all pipes. Blocked reads and writes return.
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

// copyOutput copies the output of the process to the streams, and closes drained when the output is
// complete. If a writer fails, copyOutput calls fail and discards the rest. All output must be
// read, because a shim that can't write its output never closes the pipe.
func (p *pipes) copyOutput(streams process.ExecStreams, fail func(error)) (drained <-chan struct{}) {
	writers := []io.Writer{streams.Stdout, streams.Stderr}
	var copying sync.WaitGroup
	copying.Add(len(p.outputs))
	for i, output := range p.outputs {
		p.reading.Go(func() {
			if err := p.copyStream(cmp.Or(writers[i], io.Discard), output); err != nil {
				fail(fmt.Errorf("write output: %w", err))
				_ = p.copyStream(io.Discard, output)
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

// waitForShim waits until the shim has closed its ends of the outputs. The goroutines of copyOutput read until then,
// because a shim that is blocked in a write never closes the pipes.
func (p *pipes) waitForShim(ctx context.Context) {
	defer context.AfterFunc(ctx, p.close)() // ends the reads
	p.reading.Wait()
}

// discard reads until the end of the output, or until the file is closed. discard reads slowly, because a
// process may write without end.
func discard(output *os.File) {
	_ = output.SetReadDeadline(time.Time{})
	for buffer := make([]byte, pipeBuffer); ; time.Sleep(discardPause) {
		if _, err := output.Read(buffer); err != nil {
			return
		}
	}
}

// copyStream copies an output to w. It returns at the end of the output, or when the pipe was
// silent for quietTime after the end of the process. If the caller wants no more output, copyStream
// returns after quietTime, because another process may write without end. Only errors of w are
// returned.
func (p *pipes) copyStream(w io.Writer, output *os.File) error {
	buffer := make([]byte, pipeBuffer)
	var discardUntil time.Time // when to stop discarding; zero: the caller still wants the output
	for {
		ended := p.ended.Load()
		now := time.Now()
		if ended {
			_ = output.SetReadDeadline(now.Add(quietTime))
		}

		if ended && p.discarding.Load() {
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

		// The output isn't complete if markEnded has interrupted the read, or if bytes came at the
		// last moment.
		if errors.Is(err, os.ErrDeadlineExceeded) && (!ended || unreadBytes(output) > 0) {
			continue
		}

		if err != nil {
			if !errors.Is(err, io.EOF) {
				p.heldOpen.Store(true)
			}
			return nil
		}
	}
}

// unreadBytes returns the number of bytes in a pipe.
func unreadBytes(pipe *os.File) (n int) {
	withDescriptor(pipe, func(fd uintptr) { n, _ = unix.IoctlGetInt(int(fd), unix.TIOCINQ) })
	return n
}

// markEnded tells copyStream that the process has ended.
func (p *pipes) markEnded() {
	p.ended.Store(true)
	for _, output := range p.outputs {
		// This interrupts the read. copyStream sets its own deadline.
		_ = output.SetReadDeadline(time.Now())
	}
}
