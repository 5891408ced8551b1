package output

import (
	"cmp"
	"io"

	"golang.org/x/term"

	"berth/cmd/berth/local"
	"berth/internal/prompt"
)

// TerminalSize returns the size, in characters, of the first stream that's a terminal. The default is 80 by 24.
func TerminalSize(streams ...any) (width, height int) {
	for _, stream := range streams {
		if f, ok := stream.(prompt.FileDescriptor); ok && width == 0 {
			width, height, _ = term.GetSize(int(f.Fd()))
		}
	}
	return cmp.Or(width, 80), cmp.Or(height, 24)
}

// supportsANSI reports whether the stream is a terminal that can show colors and move the cursor.
func supportsANSI(env local.Env, stream any) bool {
	return prompt.IsTerminal(stream) && env.Get("TERM") != "dumb" && !env.IsNotebookCell()
}

// hasColors reports whether the stream is a terminal and colors haven't been turned off (https://no-color.org).
func hasColors(env local.Env, stream any) bool {
	return env.Get("NO_COLOR") == "" && supportsANSI(env, stream)
}

// These are ANSI color codes.
const (
	red        = "\x1b[31m"
	green      = "\x1b[32m"
	yellow     = "\x1b[33m"
	resetColor = "\x1b[0m"
)

// stateColorizer returns a function that colors states such as RUNNING, or nil if the stream doesn't show colors.
func stateColorizer(env local.Env, stream io.Writer) func(string) string {
	if !hasColors(env, stream) {
		return nil
	}

	return func(cell string) string {
		switch cell {
		case "RUNNING", "SUCCEEDED", "running", "ready", "free", "healthy", "ok":
			return green + cell + resetColor
		case "PENDING", "pending", "assigned", "pulling", "starting", "stopping", "releasing",
			"unavailable", "worn", "single GPU only", "warn":
			return yellow + cell + resetColor
		case "FAILED", "failed", "lost", "stuck", "unhealthy", "broken", "missing", "not ready", "unreachable", "fail":
			return red + cell + resetColor
		}
		return cell
	}
}
