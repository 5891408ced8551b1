package output

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

// TestLineSplitter checks that the lines don't depend on how the output is divided into writes.
func TestLineSplitter(t *testing.T) {
	const text = "T1 a b\nT2 \nT3 \r10 %\r20 %\r\nT4 dos\r\nT5 \r\nT6 no end"
	want := []Line{{3, "T1", "a b"}, {3, "T2", ""}, {3, "T3", "10 %"}, {3, "T3", "20 %"}, {3, "T4", "dos"}, {3, "T5", ""}, {3, "T6", "no end"}}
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
	w := NewLineSplitter(3, func(l Line) error { lines = append(lines, l); return nil })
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

func sourceOf(rank int, text string, end error) LineSource {
	return LineSource{rank, func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, text)
		return errors.Join(err, end)
	}}
}

func TestMerge(t *testing.T) {
	var out strings.Builder
	broken := errors.New("the node is unreachable")
	err := (&RankedLines{W: &out, Size: 11}).Merge(t.Context(), []LineSource{
		sourceOf(0, "T2 b\nT4 e\n", nil), sourceOf(1, "T3 d", broken), sourceOf(10, "T1 a\nT2 c\nT5 f\n", nil)})
	if want := "[10] a\n[ 0] b\n[10] c\n[ 1] d\n[ 0] e\n[10] f\n"; out.String() != want {
		t.Errorf("the output is %q", out.String())
	}
	if !errors.Is(err, broken) || !strings.HasPrefix(err.Error(), "member 1: ") {
		t.Errorf("the error is %v", err)
	}
}

// TestMergeIntoClosedPipe checks that Merge ends its sources, as in berth logs train | head.
func TestMergeIntoClosedPipe(t *testing.T) {
	r, w := io.Pipe()
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	many := strings.Repeat("T1 a\n", 10*queuedLines)
	err := (&RankedLines{W: w, Size: 2}).Merge(t.Context(), []LineSource{sourceOf(0, many, nil), sourceOf(1, many, nil)})
	if !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("the error is %v", err)
	}
}
