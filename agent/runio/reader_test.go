package runio

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/runtime/crilog"
	"berth/runtime/logwriter"
)

func TestCopyTail(t *testing.T) {
	path := filepath.Join(t.TempDir(), "run.log")
	long := strings.Repeat("x", tailWindow/2) + "\n"
	for _, test := range []struct {
		older, newer string
		tail         int
		want         string
	}{
		{"", "a\nb\nc\n", -1, "a\nb\nc\n"},
		{"", "a\nb\nc\n", 0, ""},
		{"", "a\nb\nc\n", 2, "b\nc\n"},
		{"", "a\nb\nc\n", 3, "a\nb\nc\n"},
		{"", "a\nb\nc", 2, "b\nc"},
		{"", "\n\n\n", 2, "\n\n"},
		{"o\np\n", "a\nb\n", -1, "o\np\na\nb\n"},
		{"o\np\n", "a\nb\n", 2, "a\nb\n"},
		{"o\np\n", "a\nb\n", 3, "p\na\nb\n"},
		{"o\np\n", "a\nb\n", 9, "o\np\na\nb\n"},
		{"o\np\n", "", 1, "p\n"},
		{"", long + long + long, 2, long + long},
		{"a\n" + long, long, 2, long + long},
	} {
		for name, text := range map[string]string{path + logwriter.RotatedSuffix: test.older, path: test.newer} {
			if err := os.WriteFile(name, crilog.Append(nil, time.Now(), crilog.Stdout, []byte(text)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if test.older == "" {
			os.Remove(path + logwriter.RotatedSuffix)
		}
		var got bytes.Buffer
		r := &logReader{path: path, out: lineWriter{w: &got}}
		if err := r.copyTail(test.tail); err != nil || got.String() != test.want {
			t.Errorf("%q then %q, last %d: %v, read %.60q, want %.60q", test.older, test.newer, test.tail, err, got.String(), test.want)
		}
		r.close()
	}
}

// TestTimes checks the times of lines, also of a line that continues in the next file, and the selection
// of newer lines.
func TestTimes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "run.log")
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for name, parts := range map[string][]string{path + logwriter.RotatedSuffix: {"a\n", "b\nc"}, path: {"c\n", "d\n"}} {
		var log []byte
		for i, part := range parts {
			after := time.Duration(i) * time.Second
			if name == path {
				after += 2 * time.Second
			}
			log = crilog.Append(log, at.Add(after+time.Microsecond), crilog.Stdout, []byte(part))
		}
		if err := os.WriteFile(name, log, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	at = at.Add(4 * time.Second)
	for _, test := range []struct {
		out  lineWriter
		tail int
		want string
	}{
		{lineWriter{showTimes: true}, -1, "2026-01-02T03:04:05.000Z a\n2026-01-02T03:04:06.000Z b\n2026-01-02T03:04:06.000Z cc\n2026-01-02T03:04:08.000Z d\n"},
		{lineWriter{showTimes: true}, 1, "2026-01-02T03:04:08.000Z d\n"},
		{lineWriter{since: at.Add(-3 * time.Second)}, -1, "b\ncc\nd\n"},
		{lineWriter{since: at.Add(-2 * time.Second)}, -1, "d\n"},
		{lineWriter{since: at}, -1, ""},
	} {
		var got bytes.Buffer
		test.out.w = &got
		r := &logReader{path: path, out: test.out}
		if err := r.copyTail(test.tail); err != nil || got.String() != test.want {
			t.Errorf("since %s, last %d: %v, read %q, want %q", test.out.since, test.tail, err, got.String(), test.want)
		}
		r.close()
	}
}
