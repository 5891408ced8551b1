package message

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
)

func TestAdviceSurvivesWrapping(t *testing.T) {
	inner := Errorf("read key: %w", io.EOF).Advise("To log in: `berth login`")
	for _, test := range []struct {
		err  error
		want []string
	}{
		{io.EOF, []string{"EOF"}},
		{inner, []string{"read key: EOF", "To log in: berth login"}},
		{fmt.Errorf("start nb: %w (attempt 2)", inner), []string{"start nb: read key: EOF (attempt 2)", "To log in: berth login"}},
		{Errorf("start nb: %w", inner).Advise("Then retry"), []string{"start nb: read key: EOF", "To log in: berth login", "Then retry"}},
	} {
		if got := Of(test.err).Lines(); !slices.Equal(got, test.want) || !errors.Is(test.err, io.EOF) {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
