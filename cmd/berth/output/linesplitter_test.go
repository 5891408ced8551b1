package output

import (
	"slices"
	"strings"
	"testing"
)

// TestLineSplitter checks that the lines don't depend on how the output is divided into writes.
func TestLineSplitter(t *testing.T) {
	const text = "T1 a b\nT2 \nT3 \r10%\r20%\r\nT4 dos\r\nT5 \r\nT6 no end"
	want := []Line{{"3", "T1", "a b"}, {"3", "T2", ""}, {"3", "T3", "10%"}, {"3", "T3", "20%"}, {"3", "T4", "dos"}, {"3", "T5", ""}, {"3", "T6", "no end"}}
	for size := 1; size <= len(text); size++ {
		if got := split(t, text, size); !slices.Equal(got, want) {
			t.Errorf("writes of %d bytes give %v", size, got)
		}
	}
}

func TestLineWithoutEndIsBounded(t *testing.T) {
	lines, total := split(t, "T1 "+strings.Repeat("x", 3*maxLineBytes), 4096), 0
	for _, l := range lines {
		if total += len(l.Text); l.Time != "T1" || len(l.Text) > maxLineBytes {
			t.Errorf("a line has the time %.10q and %d bytes", l.Time, len(l.Text))
		}
	}
	if total != 3*maxLineBytes {
		t.Errorf("%d bytes have arrived", total)
	}
}

func split(t *testing.T, text string, size int) (lines []Line) {
	w := NewLineSplitter("3", func(l Line) error { lines = append(lines, l); return nil })
	for part := range slices.Chunk([]byte(text), size) {
		if _, err := w.Write(part); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return lines
}
