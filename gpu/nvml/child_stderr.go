package nvml

import (
	"regexp"
	"strings"
)

// stderrExcerpt keeps the first and last bytes that the NVML child process writes to stderr. It needs no lock, because
// it's read only after exec.Cmd.Wait, which waits for the last write.
type stderrExcerpt struct{ first, last []byte }

// maxStderr is how many bytes stderrExcerpt keeps from each end.
const maxStderr = 1024

// Write implements io.Writer, and never fails.
func (c *stderrExcerpt) Write(p []byte) (int, error) {
	headBytes := min(len(p), maxStderr-len(c.first))
	c.first = append(c.first, p[:headBytes]...)

	c.last = append(c.last, p...)
	if len(c.last) > maxStderr {
		c.last = c.last[len(c.last)-maxStderr:]
	}
	return len(p), nil
}

// summary returns the first line of a Go crash report if there is one, and otherwise the last line of stderr. The line
// is prefixed with ": " for appending to an error message. If stderr is empty, so is the result.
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
