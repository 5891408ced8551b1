package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/output"
)

// WatchFlags holds the values of --watch and --timeout.
type WatchFlags struct {
	Enabled bool
	timeout time.Duration
}

// AddWatchFlags adds --watch and --timeout to c. Pass the result to ShowList or ShowObject.
func AddWatchFlags(c *cobra.Command) *WatchFlags {
	w := &WatchFlags{}
	c.Flags().BoolVar(&w.Enabled, "watch", false, "watch for changes")
	c.Flags().DurationVar(&w.timeout, "timeout", 0, "stop watching after this long (0 for no limit)")
	return w
}

// WithTimeout is like context.WithTimeout, except that a timeout of 0 or less means no timeout.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout <= 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, timeout)
}

// watchInterval is the longest that watch waits before it fetches the objects again. Waiting for events isn't enough,
// because an object can make progress without changing its phase, and that doesn't generate an event.
const watchInterval = 2 * time.Second

// watch prints all objects, and then each object again whenever it changes. It fetches the objects after each event,
// and at least every watchInterval. It returns nil when ctx is canceled or the timeout expires.
func watch[T any](
	ctx context.Context, a *App, cl *client.Client, timeout time.Duration, fetch Fetcher[T], newView ViewFunc[T],
) error {
	ctx, cancel := WithTimeout(ctx, timeout)
	defer cancel()

	wake, stop := notifyOnEvents(ctx, cl)
	defer stop()

	tick := time.NewTicker(watchInterval)
	defer tick.Stop()

	shown := map[string][]byte{}
	table := a.NewTable()
	for {
		items, err := fetch(ctx, cl)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}

		view := newView(NewNameResolver(ctx, cl))
		changed, err := changedItems(shown, view, items)
		if err != nil {
			return err
		}
		if err := output.PrintChanges(a.Printer, table, view, changed); err != nil {
			return err
		}

		select {
		case <-ctx.Done():
			return nil
		case <-wake:
		case <-tick.C:
		}
	}
}

// changedItems returns the items that have changed since they were last shown. shown holds the JSON encoding of each
// item by ID, and changedItems updates it.
func changedItems[T any](shown map[string][]byte, view output.View[T], items []T) ([]T, error) {
	var changed []T
	for i := range items {
		text, err := json.Marshal(&items[i])
		if err != nil {
			return nil, err
		}

		id := view.IDOf(&items[i])
		if !bytes.Equal(shown[id], text) {
			shown[id] = text
			changed = append(changed, items[i])
		}
	}
	return changed, nil
}

// notifyOnEvents returns a channel that receives a value after new events, and a function that stops the event stream.
// It doesn't report a failed stream, because the next request to the daemon will fail for the same reason.
func notifyOnEvents(ctx context.Context, cl *client.Client) (wake <-chan struct{}, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	events := make(chan struct{}, 1)
	ended := make(chan struct{})

	go func() {
		defer close(ended)
		for _, err := range cl.FollowEvents(ctx, client.EventFilter{After: "now"}) {
			if err != nil {
				return
			}
			select {
			case events <- struct{}{}:
			default: // a wakeup is already pending
			}
		}
	}()

	stop = func() {
		cancel()
		<-ended
	}
	return events, stop
}

// ShowLive shows a list on a terminal and redraws it in place every interval, like top. It returns nil when ctx is
// canceled. If once is set, or if the output isn't a table on a terminal, it prints the list one time and returns.
func ShowLive[T any](
	ctx context.Context, a *App, cl *client.Client, once bool, interval time.Duration,
	fetch Fetcher[T], newView ViewFunc[T],
) error {
	// show fetches the list and draws it on screen. If screen is nil, it prints the list normally.
	show := func(screen *output.Screen) error {
		items, err := fetch(ctx, cl)
		if err != nil {
			return err
		}

		view := newView(NewNameResolver(ctx, cl))
		if screen == nil {
			return output.PrintList(a.Printer, view, items)
		}

		output.ShowList(screen, view, items)
		return nil
	}

	screen := output.NewScreen(a.Printer)
	if once || screen == nil {
		return show(nil)
	}

	tick := time.NewTicker(interval)
	defer tick.Stop()

	for {
		err := show(screen)
		if err != nil && ctx.Err() == nil {
			return err
		}

		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}
