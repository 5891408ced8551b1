package cli

import (
	"context"
	"regexp"
	"strings"
	"time"

	"berth/api/client"
	"berth/model"
)

// Limits on what LastOutput fetches and returns.
const (
	lastOutputLines   = 10
	lastOutputWidth   = 300      // in characters per line
	lastOutputBytes   = 64 << 10 // how much of the log to keep in memory
	lastOutputTimeout = 3 * time.Second
)

// LastOutput returns the last nonempty lines that a failed run (one execution of an instance or job) wrote. It returns
// nil if the run hasn't failed, or if the caller can't read the run's output.
func (n *NameResolver) LastOutput(r *model.Run) []string {
	if r == nil || r.Phase != model.PhaseFailed || r.Node == "" || r.Instance == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(n.ctx, lastOutputTimeout)
	defer cancel()

	buf := &tailBuffer{}
	tail := 2 * lastOutputLines // allow for half of the lines being empty
	if err := n.cl.Logs(ctx, r.Instance, client.LogOptions{Run: r.ID, Tail: &tail}, buf); err != nil {
		return nil
	}
	return lastLines(string(buf.text))
}

// terminalSequence matches a terminal escape sequence, such as one that sets a color.
var terminalSequence = regexp.MustCompile(`\x1b\[[0-9;?]*[ -/]*[@-~]`)

// lastLines returns the last nonempty lines of text as a terminal would show them.
func lastLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		line = terminalSequence.ReplaceAllString(line, "")
		line = strings.TrimRight(line, " \t\r\n")

		// Progress bars redraw their line after a carriage return. Keep only the final version.
		if i := strings.LastIndexByte(line, '\r'); i >= 0 {
			line = line[i+1:]
		}

		if runes := []rune(line); len(runes) > lastOutputWidth {
			line = string(runes[:lastOutputWidth]) + "…"
		}
		if line != "" {
			lines = append(lines, line)
		}
	}

	if len(lines) > lastOutputLines {
		lines = lines[len(lines)-lastOutputLines:]
	}
	return lines
}

// tailBuffer is a writer that keeps at least the last lastOutputBytes written to it. It grows to twice that size before
// it discards anything, so that it rarely has to copy.
type tailBuffer struct{ text []byte }

func (b *tailBuffer) Write(p []byte) (int, error) {
	b.text = append(b.text, p...)
	if len(b.text) > 2*lastOutputBytes {
		b.text = append(b.text[:0], b.text[len(b.text)-lastOutputBytes:]...)
	}
	return len(p), nil
}
