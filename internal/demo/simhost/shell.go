package simhost

import (
	"context"
	"fmt"
	"io"
	"strings"

	"golang.org/x/term"

	"berth/model/process"
)

const shellHelp = "This is a demo, so no program runs. The simulated shell knows: cat, echo, exit, hostname, ls, nvidia-smi, pwd"

// runShell reads commands until the input or ctx ends.
func (h *Host) runShell(ctx context.Context, c *container, size process.TerminalSize, streams process.ExecStreams) (code int, err error) {
	input, typed := io.Pipe() // a read from Stdin can't be interrupted
	defer func() { _ = input.Close() }()
	terminal := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{input, streams.Stdout}, fmt.Sprintf("%s:%s$ ", c.name, c.dataDir()))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, err := io.Copy(typed, streams.Stdin)
		typed.CloseWithError(err)
	}()
	go func() {
		defer func() { _ = typed.Close() }()
		for ctx.Err() == nil {
			if size.Columns > 0 {
				_ = terminal.SetSize(int(size.Columns), int(size.Rows)) // the next write fails too
			}
			select {
			case size = <-streams.Resize:
			case <-ctx.Done():
			}
		}
	}()
	for output := shellHelp + "\n"; ; {
		if _, err := io.WriteString(terminal, output); err != nil {
			return 0, err
		}
		line, err := terminal.ReadLine()
		if err != nil || strings.TrimSpace(line) == "exit" {
			return 0, ctx.Err()
		}
		output, _ = h.runCommand(c, strings.Fields(line))
	}
}
