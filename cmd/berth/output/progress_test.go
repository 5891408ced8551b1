package output

import (
	"bytes"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/cmd/berth/local"
)

// TestProgress: a terminal has one line that is rewritten and cut to the width; elsewhere each
// change is a line.
func TestProgress(t *testing.T) {
	var b bytes.Buffer
	p := NewProgress(local.ProcessEnv(), &b)
	for _, line := range []string{"one", "one", "two\x1b"} {
		p.Show(line)
	}
	p.Clear()
	if diff := cmp.Diff("one\ntwo?\n", b.String()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	b.Reset()
	p = &Progress{w: &b, IsLive: true}
	p.Show("short")
	p.Show(strings.Repeat("x", 100))
	p.Clear()
	want := "\r\x1b[Kshort\r\x1b[K" + strings.Repeat("x", 78) + "…\r\x1b[K"
	if diff := cmp.Diff(want, b.String()); diff != "" {
		t.Errorf("live (-want +got):\n%s", diff)
	}
}

// TestProgressOfAState checks that a long text is shown completely when its reason is new, and only then.
func TestProgressOfAState(t *testing.T) {
	var b bytes.Buffer
	p := &Progress{w: &b, IsLive: true}
	long := strings.Repeat("eight123 ", 9) + "remedy"
	p.ShowState("a", "short")
	p.ShowState("b", long)
	p.ShowState("b", long)
	p.ShowState("b", "x"+long)
	want := "\r\x1b[Kshort\r\x1b[K" + strings.TrimSpace(strings.Repeat("eight123 ", 8)) + "\n  eight123 remedy\n" +
		"\r\x1b[Kx" + strings.Repeat("eight123 ", 8) + "eight…"
	if diff := cmp.Diff(want, b.String()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// TestLongestLine checks that a live line leaves the last column free, because a full line would move the cursor down.
func TestLongestLine(t *testing.T) {
	for length, isCut := range map[int]bool{79: false, 80: true} {
		var b bytes.Buffer
		(&Progress{w: &b, IsLive: true}).Show(strings.Repeat("x", length))
		if strings.HasSuffix(b.String(), "…") != isCut {
			t.Errorf("%d characters: %q", length, &b)
		}
	}
	if diff := cmp.Diff([]string{"ab cd", "  e"}, wrap("ab cd e", 5)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
