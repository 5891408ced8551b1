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

// copyInput copies the input to the process. A blocked Read can't be interrupted, so copyInput may
// continue until the next Read returns. If a Read fails, the whole exec fails, because the process
// must not mistake a part of the input for the complete input.
func (e *execution) copyInput(ctx context.Context, input io.Reader, fail func(error)) {
	buffer := make([]byte, 64<<10)
	newline := true // whether the last byte is a newline
	for {
		n, err := input.Read(buffer)
		if n > 0 {
			newline = buffer[n-1] == '\n'
			if _, err := e.pipes.stdin.Write(buffer[:n]); err != nil {
				return // the process has ended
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

// endOfTransmission (Ctrl-D) ends the input for a program that reads from a terminal.
const endOfTransmission = "\x04"

// endTerminalInput ends the input of a terminal. After an incomplete line, the first Ctrl-D only
// sends the line to the program, and a second Ctrl-D is necessary.
func (e *execution) endTerminalInput(newline bool) {
	end := endOfTransmission
	if !newline {
		end += endOfTransmission
	}
	_, _ = e.pipes.stdin.WriteString(end)
}

// closeStdin closes the two writing ends of the input pipe, in containerd's shim and in this process. If the shim is
// late and opens its reading end after that, its open blocks until a writer appears. Therefore closeStdin opens the pipe
// for writing and closes it again, several times.
func (e *execution) closeStdin(ctx context.Context) {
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
