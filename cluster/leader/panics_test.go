package leader

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
)

// A loop starts again after a panic. Any other error ends the work of the leader.
func TestLoopSurvivesPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		panics := 0
		l := &Leader{Config: Config{OnPanic: func(string, any) { panics++ }}}
		err := l.keepRunning(t.Context(), "test", func(context.Context) error {
			if panics < 2 {
				panic("planted")
			}
			return io.EOF
		})
		if !errors.Is(err, io.EOF) || panics != 2 {
			t.Errorf("%v after %d panics", err, panics)
		}
	})
}
