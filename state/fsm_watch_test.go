package state

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
)

// TestWait requires that a watcher wakes when its topic changes or the state is restored, and
// not before.
func TestWait(t *testing.T) {
	for name, c := range map[string]struct {
		wake  string
		wakes bool
	}{
		"its topic": {"create i9 run=r9 why=full|full", true},
		"another":   {"update w0 max=5", false},
		"restore":   {"", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newPopulatedWorld(t)
			ctx, cancel := context.WithCancel(t.Context())
			woken := make(chan error, 1)
			view := w.store.View()
			go func() { woken <- view.Wait(ctx, TopicRuns, TopicDevices) }()
			synctest.Wait()
			select {
			case err := <-woken:
				t.Fatalf("%s: woken before anything happened: %v", name, err)
			default:
			}
			if c.wake != "" {
				w.command(parseLine(t, c.wake))
			} else if err := w.store.Restore(bytes.NewReader(snapshotOf(t, w.store))); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			cancel()
			if err := <-woken; (err == nil) != c.wakes {
				t.Errorf("%s: Wait gave %v", name, err)
			}
			if name == "restore" && view.Wait(context.Background(), TopicRuns) != nil {
				t.Error("a view of the replaced state waits on")
			}
		})
	}
}
