package leader

import (
	"context"
	"math"
	"time"

	"berth/state"
)

// repeat calls step until step returns an error or ctx ends, which is no error.
func repeat(ctx context.Context, step func() error) error {
	for ctx.Err() == nil {
		if err := step(); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// noTimeout means that only a change ends the wait.
const noTimeout = time.Duration(math.MaxInt64)

// waitForChange waits for a change of a topic (a table of the state) since the view was taken, but no longer than the
// timeout.
func waitForChange(ctx context.Context, view state.View, timeout time.Duration, topics ...state.Topic) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_ = view.Wait(ctx, topics...) // the next pass finds out what has changed
}
