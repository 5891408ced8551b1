package simhost

import (
	"context"
	"fmt"
	"io"
	"strings"

	"golang.org/x/term"

	"berth/model/process"
)

// runShell shows a prompt and answers commands, until "exit", the end of the input, or the end of ctx.
func (h *Host) runShell(ctx context.Context, c *container, size process.TerminalSize, streams process.ExecStreams) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	prompt := fmt.Sprintf("%s:%s$ ", c.name, c.dataDir())
	editor := term.NewTerminal(readWriter{newCancelableReader(ctx, streams.Stdin), streams.Stdout}, prompt)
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
		output, _ = h.runCommand(c, strings.Fields(line))
	}
}

type readWriter struct {
	io.Reader
	io.Writer
}

// newCancelableReader returns a reader of source whose Read returns when ctx ends, even if source blocks.
func newCancelableReader(ctx context.Context, source io.Reader) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { _ = w.Close() })
	go func() {
		_, err := io.Copy(w, source)
		w.CloseWithError(err)
	}()
	return r
}

// followSize tells the line editor the first size of the user's window and each change, until ctx ends.
func followSize(ctx context.Context, editor *term.Terminal, size process.TerminalSize, changes <-chan process.TerminalSize) {
	for ctx.Err() == nil {
		if size.Columns > 0 {
			_ = editor.SetSize(int(size.Columns), int(size.Rows)) // after an error, the next write fails too
		}
		select {
		case size = <-changes:
		case <-ctx.Done():
		}
	}
}
