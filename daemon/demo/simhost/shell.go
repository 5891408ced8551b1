package simhost

import (
	"context"
	"fmt"
	"io"
	"strings"

	"golang.org/x/term"

	"berth/model/process"
)

// runShell runs an interactive shell until the user types "exit", the input ends, or ctx is done.
func (h *Host) runShell(
	ctx context.Context, c *container, size process.TerminalSize, streams process.ExecStreams,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	prompt := fmt.Sprintf("%s:%s$ ", c.name, c.dataDir())
	input := newCancelableReader(ctx, streams.Stdin)
	editor := term.NewTerminal(readWriter{input, streams.Stdout}, prompt)
	go followSize(ctx, editor, size, streams.Resize)

	output := shellHelp + "\n"
	for {
		if _, err := io.WriteString(editor, output); err != nil {
			return err
		}
		line, err := editor.ReadLine()
		if err != nil || strings.TrimSpace(line) == "exit" {
			return ctx.Err()
		}
		output, _ = h.runCommand(c, strings.Fields(line)) // this shell doesn't show exit codes
	}
}

type readWriter struct {
	io.Reader
	io.Writer
}

// newCancelableReader wraps source in a reader whose Read returns once ctx is done, even if source is blocked.
func newCancelableReader(ctx context.Context, source io.Reader) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { _ = w.Close() })
	go func() {
		_, err := io.Copy(w, source)
		w.CloseWithError(err)
	}()
	return r
}

// followSize passes the window's initial size and every later change to the line editor, until ctx is done.
func followSize(
	ctx context.Context, editor *term.Terminal, size process.TerminalSize, changes <-chan process.TerminalSize,
) {
	for ctx.Err() == nil {
		if size.Columns > 0 {
			_ = editor.SetSize(int(size.Columns), int(size.Rows)) // if this fails, so will the next write
		}
		select {
		case size = <-changes:
		case <-ctx.Done():
		}
	}
}
