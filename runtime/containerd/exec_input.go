package containerd

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	tasks "github.com/containerd/containerd/api/services/tasks/v1"
	"golang.org/x/sys/unix"

	"berth/internal/retry"
)

// copyInput copies input to an exec process's stdin, and signals EOF at the end. A blocked Read can't be interrupted,
// so copyInput may keep running until that Read returns. If a Read fails, copyInput calls fail to abort the whole exec,
// so that the process doesn't mistake truncated input for complete input.
func (e *execution) copyInput(ctx context.Context, input io.Reader, fail func(error)) {
	buffer := make([]byte, 64<<10)
	endsWithNewline := true
	for {
		n, err := input.Read(buffer)
		if n > 0 {
			endsWithNewline = buffer[n-1] == '\n'
			if _, err := e.pipes.stdin.Write(buffer[:n]); err != nil {
				return // the process has exited
			}
		}

		if err == io.EOF {
			break
		}
		if err != nil {
			fail(fmt.Errorf("read input: %w", err))
			return
		}
	}

	isTerminal := e.pipes.stderrPath == "" // only a terminal has no separate stderr
	if isTerminal {
		e.endTerminalInput(endsWithNewline)
		return
	}
	e.closeStdin(ctx)
}

// endOfTransmission (Ctrl-D) signals EOF to a process that's reading from a terminal.
const endOfTransmission = "\x04"

// endTerminalInput signals EOF on a terminal. After a partial line, the first Ctrl-D only flushes the line to the
// process, so it takes a second one.
func (e *execution) endTerminalInput(endsWithNewline bool) {
	end := endOfTransmission
	if !endsWithNewline {
		end += endOfTransmission
	}
	_, _ = e.pipes.stdin.WriteString(end) // the process may have exited
}

// closeStdin signals EOF on the input pipe by closing both of its write ends. One is ours, and the other belongs to the
// shim, the containerd process that relays the input to the container.
func (e *execution) closeStdin(ctx context.Context) {
	// Ignore errors, because the process may have just exited.
	_, _ = e.r.client.TaskService().CloseIO(ctx, &tasks.CloseIORequest{
		ContainerID: e.dir.container,
		ExecID:      e.dir.exec,
		Stdin:       true,
	})
	e.pipes.stdin.Close()

	// A slow shim may not have opened its read end yet, and opening a FIFO blocks until there's a writer. Unblock the
	// shim by briefly opening the pipe for writing, after pauses of 10ms, 100ms, 1s and 10s.
	for pause := 10 * time.Millisecond; pause < 20*time.Second; pause *= 10 {
		if !retry.Sleep(ctx, pause, nil) {
			return
		}
		withDescriptor(e.pipes.stdinRead, func(fd uintptr) {
			path := fmt.Sprintf("/proc/self/fd/%d", fd)
			if writer, err := os.OpenFile(path, os.O_WRONLY|unix.O_NONBLOCK, 0); err == nil {
				writer.Close()
			}
		})
	}
}
