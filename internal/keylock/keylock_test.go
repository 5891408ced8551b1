package keylock

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Locks
		lock := func(key string) func() {
			unlock, err := l.Lock(t.Context(), key)
			if err != nil {
				t.Errorf("lock %s: %v", key, err)
			}
			return unlock
		}
		unlock := lock("a")
		lock("b")() // another key doesn't wait

		ctx, cancel := context.WithCancel(t.Context())
		go cancel()
		for _, key := range []string{"a", "free"} {
			if _, err := l.Lock(ctx, key); !errors.Is(err, context.Canceled) {
				t.Errorf("lock %s with a canceled context: %v", key, err)
			}
		}

		const waiting = 3
		holders := make(chan func(), waiting)
		for range waiting {
			go func() { holders <- lock("a") }()
		}
		for range waiting {
			if synctest.Wait(); len(holders) > 0 {
				t.Fatal("two calls hold the same lock")
			}
			unlock()
			unlock = <-holders
		}
		unlock()
		for key := range l.held.Range {
			t.Errorf("the unused lock %s is still stored", key)
		}
	})
}
