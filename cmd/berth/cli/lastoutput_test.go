package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestLastLines(t *testing.T) {
	text := "too early\n" + strings.Repeat("line\n", 7) + "\n  indented \n" +
		"\r 1%\r 50%\r 99%\r\n" + "\x1b[31mred\x1b[0m " + strings.Repeat("é", 400)
	want := append(strings.Fields(strings.Repeat("line ", 7)), "  indented", " 99%", "red "+strings.Repeat("é", 296)+"…")
	if diff := cmp.Diff(want, lastLines(text)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// TestEndBuffer checks that the end of a long output needs little memory.
func TestEndBuffer(t *testing.T) {
	b := &tailBuffer{}
	for range 1000 {
		if _, err := b.Write(bytes.Repeat([]byte("x"), 1000)); err != nil {
			t.Fatal(err)
		}
	}
	_, _ = b.Write([]byte("end"))
	if !bytes.HasSuffix(b.text, []byte("xend")) || len(b.text) < lastOutputBytes || len(b.text) > 2*lastOutputBytes {
		t.Errorf("%d bytes are kept", len(b.text))
	}
}
