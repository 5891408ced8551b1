package leader

import (
	"context"
	"math"
	"time"

	"berth/state"
)

// repeat calls step until it fails or ctx is done. It returns nil if ctx is done, even if step then failed.
func repeat(ctx context.Context, step func() error) error {
	for ctx.Err() == nil {
		err := step()
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// noTimeout is a timeout that never passes, so only a change ends the wait.
const noTimeout = time.Duration(math.MaxInt64)

// waitForChange blocks until one of the topics (tables in the state) has changed since view, or the timeout passes.
func waitForChange(ctx context.Context, view state.View, timeout time.Duration, topics ...state.Topic) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_ = view.Wait(ctx, topics...) // whatever ended the wait, the next pass rereads the state
}
