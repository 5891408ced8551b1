package cli

import (
	"context"
	"regexp"
	"strings"
	"time"

	"berth/api/client"
	"berth/model"
)

// Limits of LastOutput.
const (
	lastOutputLines   = 10
	lastOutputWidth   = 300      // characters of a line
	lastOutputBytes   = 64 << 10 // kept in memory
	lastOutputTimeout = 3 * time.Second
)

// LastOutput returns the last lines that a failed run has written, without empty lines. The result is
// empty if the run hasn't failed, or if the caller can't read the output.
func (n *NameResolver) LastOutput(r *model.Run) []string {
	if r == nil || r.Phase != model.PhaseFailed || r.Node == "" || r.Instance == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(n.ctx, lastOutputTimeout)
	defer cancel()
	end := &endBuffer{}
	tail := 2 * lastOutputLines // half of the lines may be empty
	if n.cl.Logs(ctx, r.Instance, client.LogOptions{Run: r.ID, Tail: &tail}, end) != nil {
		return nil
	}
	return lastLines(string(end.text))
}

// terminalSequence matches a command to a terminal, such as a colour.
var terminalSequence = regexp.MustCompile(`\x1b\[[0-9;?]*[ -/]*[@-~]`)

// lastLines returns the last lines of a text as a terminal would show them: if a progress bar has rewritten
// a line, the result has only the last version of the line.
func lastLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		line = strings.TrimRight(terminalSequence.ReplaceAllString(line, ""), " \t\r\n")
		line = line[strings.LastIndexByte(line, '\r')+1:]
		if runes := []rune(line); len(runes) > lastOutputWidth {
			line = string(runes[:lastOutputWidth]) + "…"
		}
		if line != "" {
			lines = append(lines, line)
		}
	}
	return lines[max(0, len(lines)-lastOutputLines):]
}

// endBuffer keeps the last lastOutputBytes that are written to it.
type endBuffer struct{ text []byte }

func (b *endBuffer) Write(p []byte) (int, error) {
	b.text = append(b.text, p...)
	if len(b.text) > 2*lastOutputBytes {
		b.text = append(b.text[:0], b.text[len(b.text)-lastOutputBytes:]...)
	}
	return len(p), nil
}
