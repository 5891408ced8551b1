package output

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"testing"
)

func sourceOf(rank int, text string, end error) LineSource {
	return LineSource{strconv.Itoa(rank), func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, text)
		return errors.Join(err, end)
	}}
}

func TestMerge(t *testing.T) {
	var out strings.Builder
	broken := errors.New("the node is unreachable")
	err := (&RankedLines{W: &out, Noun: "rank", Width: 2}).Merge(t.Context(), []LineSource{
		sourceOf(0, "T2 b\nT4 e\n", nil), sourceOf(1, "T3 d", broken), sourceOf(10, "T1 a\nT2 c\nT5 f\n", nil)})
	if want := "[10] a\n[ 0] b\n[10] c\n[ 1] d\n[ 0] e\n[10] f\n"; out.String() != want {
		t.Errorf("the output is %q", out.String())
	}
	if !errors.Is(err, broken) || !strings.HasPrefix(err.Error(), "rank 1: ") {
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
	err := (&RankedLines{W: w}).Merge(t.Context(), []LineSource{sourceOf(0, many, nil), sourceOf(1, many, nil)})
	if !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("the error is %v", err)
	}
}
