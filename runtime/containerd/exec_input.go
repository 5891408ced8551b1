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
	newline := true // whether the last byte is a newline
	for {
		n, err := input.Read(buffer)
		if n > 0 {
			newline = buffer[n-1] == '\n'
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
		e.endTerminalInput(newline)
		return
	}
	e.closeStdin(ctx)
}

// endOfTransmission (Ctrl-D) signals EOF to a process that's reading from a terminal.
const endOfTransmission = "\x04"

// endTerminalInput signals EOF on a terminal. After a partial line, the first Ctrl-D only flushes the line to the
// process, so it takes a second one.
func (e *execution) endTerminalInput(newline bool) {
	end := endOfTransmission
	if !newline {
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
	for pause := 10 * time.Millisecond; pause < 20*time.Second && retry.Sleep(ctx, pause, nil); pause *= 10 {
		withDescriptor(e.pipes.stdinRead, func(fd uintptr) {
			if end, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", fd), os.O_WRONLY|unix.O_NONBLOCK, 0); err == nil {
				end.Close()
			}
		})
	}
}
