package nvml

import (
	"regexp"
	"strings"
)

// stderrExcerpt keeps the first and the last bytes that the child process, which calls NVML, writes to stderr. They are
// read only after exec.Cmd.Wait, which waits for the last write.
type stderrExcerpt struct{ first, last []byte }

const maxStderr = 1024

// Write never fails.
func (c *stderrExcerpt) Write(p []byte) (int, error) {
	c.first = append(c.first, p[:min(len(p), maxStderr-len(c.first))]...)
	c.last = append(c.last, p...)
	c.last = c.last[max(0, len(c.last)-maxStderr):]
	return len(p), nil
}

// summary returns ": " and the first line of a Go crash report, or else ": " and the last line of stderr. The result is
// empty if stderr is empty.
func (c *stderrExcerpt) summary() string {
	for line := range strings.Lines(string(c.first)) {
		if crashLine.MatchString(line) {
			return ": " + strings.TrimSpace(line)
		}
	}
	lines := strings.Split(strings.TrimSpace(string(c.last)), "\n")
	if last := lines[len(lines)-1]; last != "" {
		return ": " + last
	}
	return ""
}

// crashLine matches the first line of a Go crash report.
var crashLine = regexp.MustCompile(`^(SIG[A-Z]+|fatal error|panic): `)
