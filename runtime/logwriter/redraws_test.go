package logwriter

import (
	"bufio"
	"bytes"
	"regexp"
	"strings"
	"testing"
	"time"

	"berth/runtime/crilog"
)

// withoutRedraws filters writes to stderr, or to stdout if they start with "1>".
func withoutRedraws(t *testing.T, writes ...string) string {
	var log bytes.Buffer
	out := bufio.NewWriter(&log)
	filter := newRedrawFilter(out, false)
	for _, write := range writes {
		stream := crilog.Stderr
		if text, ok := strings.CutPrefix(write, "1>"); ok {
			stream = crilog.Stdout
			write = text
		}
		for line := range bytes.Lines(crilog.Append(nil, time.Now(), stream, []byte(write))) {
			filter.add(crilog.Parse(line))
		}
	}
	filter.finish()
	if err := out.Flush(); err != nil {
		t.Fatal(err)
	}

	var text []byte
	for line := range bytes.Lines(log.Bytes()) {
		if len(line) > 2*logChunkSize {
			t.Errorf("a record has %d bytes, more than readers accept", len(line))
		}
		text = append(text, crilog.Parse(line).Text...)
	}
	return regexp.MustCompile(`berth: removed .*\n`).ReplaceAllString(string(text), "")
}

func TestOnlyRedrawsAreRemoved(t *testing.T) {
	long := strings.Repeat("x", logChunkSize)
	for name, test := range map[string]struct {
		writes []string
		want   string
	}{
		"CRLF":                    {[]string{"loss 1\r\n\r\nloss 2\r", "\n"}, "loss 1\n\nloss 2\n"},
		"text before a bar":       {[]string{"loading...", "\ra 1\ra 2\n"}, "loading...\na 2\n"},
		"tqdm.write":              {[]string{"\ra 1\r   \rwarning\n\ra 1\ra 2\n"}, "warning\na 2\n"},
		"traceback after a bar":   {[]string{"\ra 1\ra 2Traceback\n"}, "a 2Traceback\n"},
		"bar that erases itself":  {[]string{"\rout 1\n\rin 1\x1b[A\n\r    \x1b[A\rout 2\n"}, "out 2\n"},
		"color reset after a bar": {[]string{"\ra 1\ra 2\r\x1b[0m\n"}, "a 2\n"},
		"buffered stdout":         {[]string{"\ra 1", "1>loss 1\nlo", "\ra 2", "1>ss 2\n", "\ra 3\n"}, "loss 1\nloss 2\na 3\n"},
		"another rank's line":     {[]string{"\rout 1\n", "NCCL timeout\n", "\rin 1\x1b[A", "\rout 2\n"}, "out 1\nNCCL timeout\nin 1\nout 2\n"},
		"cursor above the top":    {[]string{"first\n\x1b[999Asecond\n"}, "first\nsecond\n"},
		"unfinished line":         {[]string{"\ra 1\ra 2\rb\x1b["}, "a 2\nb\x1b["},
		"very long line":          {[]string{long, long, long, "\n"}, long + long + long + "\n"},
	} {
		if got := withoutRedraws(t, test.writes...); got != test.want {
			t.Errorf("%s: got %.200q, want %.200q", name, got, test.want)
		}
	}
}

// Whatever a container writes, the filter must survive, and keep the lines around it.
func FuzzRedraws(f *testing.F) {
	f.Add("\ra\b\b\b\x1b[5Db\x1b[2F\x1b[9B\x1b[G\x1b\x1b[\n\x1b[-1A\x1b[99999999999999999999D")
	f.Fuzz(func(t *testing.T, output string) {
		if len(output) > logChunkSize || strings.Contains(output, "berth") {
			return
		}
		got := withoutRedraws(t, "1>before\n", " "+output, "1>after\n")
		if !strings.HasPrefix(got, "before\n") || !strings.Contains(got, "after\n") {
			t.Errorf("got %q", got)
		}
	})
}
