package guard

import (
	"errors"
	"strings"
	"testing"
)

func TestLengthOfARequest(t *testing.T) {
	overhead := len(`{"op":"clear","run":""}`)
	for size, want := range map[int]error{maxLine - 1: ErrUnavailable, maxLine: ErrInvalid} {
		if err := NewClient("/nowhere").Clear(t.Context(), strings.Repeat("r", size-overhead)); !errors.Is(err, want) {
			t.Errorf("%d bytes: %.200v, want %v", size, err, want)
		}
	}
}
