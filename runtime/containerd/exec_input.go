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

// copyInput copies input to the process. A blocked Read can't be interrupted, so copyInput may keep running until that
// Read returns. If a Read fails, the whole exec fails, so that the process doesn't mistake partial input for all of it.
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

	if e.pipes.stderrPath == "" { // only a terminal has no separate stderr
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

// closeStdin closes both write ends of the input pipe: the shim's and our own.
func (e *execution) closeStdin(ctx context.Context) {
	// Ignore errors, because the process may have just exited.
	_, _ = e.r.client.TaskService().CloseIO(ctx, &tasks.CloseIORequest{
		ContainerID: e.dir.container,
		ExecID:      e.dir.exec,
		Stdin:       true,
	})
	e.pipes.stdin.Close()

	// If the shim is slow and only opens its read end now, it blocks until a writer appears. Unblock it by briefly
	// opening the pipe for writing, a few times at growing intervals.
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
