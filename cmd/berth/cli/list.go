package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/output"
	"berth/model"
)

// ViewFunc makes the view (table columns and detail page) for one output. The resolver turns ids into names.
type ViewFunc[T any] func(*NameResolver) output.View[T]

// ListCommand makes the command "ls", which lists objects once or, with --watch, whenever they
// change.
func ListCommand[T any](a *App, c cobra.Command, fetch Fetcher[T], view ViewFunc[T]) *cobra.Command {
	if c.Use == "" {
		c.Use, c.Aliases = "ls", []string{"list"}
	}
	w := addWatchFlags(&c)
	c.RunE = a.WithClient(func(cmd *cobra.Command, cl *client.Client, _ []string) error {
		if w.enabled {
			return watch(cmd.Context(), a, cl, w.timeout, fetch, view)
		}
		items, err := fetch(cmd.Context(), cl)
		if err != nil {
			return err
		}
		v := view(NewNameResolver(cmd.Context(), cl))
		err = output.PrintList(a.Printer, v, items)
		if v.Notes != nil && a.IsForPeople() {
			printNotes(a, v, items)
		}
		return err
	})
	return &c
}

// printNotes writes the first notes about the items of a list to standard error.
func printNotes[T any](a *App, view output.View[T], items []T) {
	const maxNotes = 5
	var notes []string
	for i := range items {
		notes = append(notes, view.Notes(&items[i])...)
	}
	for _, note := range notes[:min(len(notes), maxNotes)] {
		a.PrintNote("%s", note)
	}
	if more := len(notes) - maxNotes; more > 0 {
		a.PrintNote("and %d more", more)
	}
}

// GetCommand makes the command "get", which shows one object once or, with --watch, whenever it
// changes.
func GetCommand[T any](a *App, c cobra.Command, get func(context.Context, *client.Client, string) (*T, error), view ViewFunc[T]) *cobra.Command {
	w := addWatchFlags(&c)
	c.RunE = a.WithClient(func(cmd *cobra.Command, cl *client.Client, args []string) error {
		ref := strings.Join(args, "") // empty if the argument is optional
		if w.enabled {
			return watch(cmd.Context(), a, cl, w.timeout, func(ctx context.Context, cl *client.Client) ([]T, error) {
				item, err := get(ctx, cl, ref)
				if err != nil {
					return nil, err
				}
				return []T{*item}, nil
			}, view)
		}
		item, err := get(cmd.Context(), cl, ref)
		if err != nil {
			return err
		}
		v := view(NewNameResolver(cmd.Context(), cl))
		return output.PrintObject(a.Printer, item, v.NameOf(item), v.Detail)
	})
	return &c
}

// DeleteCommand makes a command that deletes the objects that its arguments name. done is as for App.ForEach.
func DeleteCommand[T any](a *App, c cobra.Command, kind Kind[T], done string) *cobra.Command {
	c.RunE = a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		collection, err := kind(c.Context(), cl)
		if err != nil {
			return err
		}
		return a.ForEach(c.Context(), args, done, func(ref string) error { return collection.Delete(c.Context(), ref) })
	})
	return &c
}

type watchFlags struct {
	enabled bool
	timeout time.Duration
}

func addWatchFlags(c *cobra.Command) *watchFlags {
	w := &watchFlags{}
	c.Flags().BoolVar(&w.enabled, "watch", false, "keep running and show changes")
	c.Flags().DurationVar(&w.timeout, "timeout", 0, "stop --watch after this time (0: never)")
	return w
}

// WithTimeout is context.WithTimeout for a flag whose value 0 means no timeout.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout <= 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, timeout)
}

// watchInterval is the longest time between two requests for the objects. Events alone aren't
// enough, because progress within a phase causes no event.
const watchInterval = 2 * time.Second

// watch shows all objects, then each object that has changed. The objects are requested again after each event, and at
// least every watchInterval. watch returns nil when ctx or the timeout ends.
func watch[T any](ctx context.Context, a *App, cl *client.Client, timeout time.Duration, fetch Fetcher[T], newView ViewFunc[T]) error {
	ctx, cancel := WithTimeout(ctx, timeout)
	defer cancel()
	wake, stop := notifyOnEvents(ctx, cl)
	defer stop()
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	shown, t := map[string][]byte{}, a.NewTable()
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
		if err := output.PrintChanges(a.Printer, t, view, changed); err != nil {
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

// changedItems returns the items that differ from what is in shown, and updates shown.
func changedItems[T any](shown map[string][]byte, view output.View[T], items []T) ([]T, error) {
	var changed []T
	for i := range items {
		text, err := json.Marshal(&items[i])
		if err != nil {
			return nil, err
		}
		if id := view.IDOf(&items[i]); !bytes.Equal(shown[id], text) {
			shown[id] = text
			changed = append(changed, items[i])
		}
	}
	return changed, nil
}

// notifyOnEvents returns a channel that is ready after new events, and a function that ends the
// stream of events. A failure of the stream isn't reported: the next request to the daemon fails
// for the same reason.
func notifyOnEvents(ctx context.Context, cl *client.Client) (wake <-chan struct{}, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	events, ended := make(chan struct{}, 1), make(chan struct{})
	go func() {
		defer close(ended)
		for _, err := range cl.FollowEvents(ctx, client.EventFilter{After: "now"}) {
			if err != nil {
				return
			}
			select {
			case events <- struct{}{}:
			default:
			}
		}
	}()
	return events, func() { cancel(); <-ended }
}

// ListAll returns the objects of all pages of a list.
func ListAll[T any](ctx context.Context, list client.Collection[T], o client.ListOptions) ([]T, error) {
	o.Limit = 500
	var items []T
	for item, err := range client.All(ctx, list, o) {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// ShowLive shows a list on a terminal and redraws the list at each interval. It returns nil when ctx ends. If once is
// set, or if the output isn't a table on a terminal, ShowLive prints the list once.
func ShowLive[T any](ctx context.Context, a *App, cl *client.Client, once bool, interval time.Duration,
	fetch Fetcher[T], newView ViewFunc[T]) error {
	return Repeat(ctx, a, once, interval, func(screen *output.Screen) error {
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
	})
}

// Repeat calls show after each interval until ctx ends. If once is set or the output isn't for a terminal, Repeat calls
// show once, without a screen.
func Repeat(ctx context.Context, a *App, once bool, interval time.Duration, show func(*output.Screen) error) error {
	screen := output.NewScreen(a.Printer)
	if once || screen == nil {
		return show(nil)
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		if err := show(screen); err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// Limits of LastOutput.
const (
	lastOutputLines   = 10
	lastOutputWidth   = 300      // characters of a line
	lastOutputBytes   = 64 << 10 // kept in memory
	lastOutputTimeout = 3 * time.Second
)

// LastOutput returns the last lines that a failed run has written, without empty lines. The result is
// empty if the run hasn't failed, or if the caller can't read the output.
func (n *NameResolver) LastOutput(r *model.Run) []string {
	if r == nil || r.Phase != model.PhaseFailed || r.Node == "" || r.Instance == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(n.ctx, lastOutputTimeout)
	defer cancel()
	tail, end := 2*lastOutputLines, &endBuffer{} // half of the lines may be empty
	if n.cl.Logs(ctx, r.Instance, client.LogOptions{Run: r.ID, Tail: &tail}, end) != nil {
		return nil
	}
	return lastLines(string(end.text))
}

// terminalSequence matches a command to a terminal, such as a colour.
var terminalSequence = regexp.MustCompile(`\x1b\[[0-9;?]*[ -/]*[@-~]`)

// lastLines returns the last lines of a text as a terminal would show them: if a progress bar has rewritten
// a line, the result has only the last version of the line.
func lastLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		line = strings.TrimRight(terminalSequence.ReplaceAllString(line, ""), " \t\r\n")
		line = line[strings.LastIndexByte(line, '\r')+1:]
		if runes := []rune(line); len(runes) > lastOutputWidth {
			line = string(runes[:lastOutputWidth]) + "…"
		}
		if line != "" {
			lines = append(lines, line)
		}
	}
	return lines[max(0, len(lines)-lastOutputLines):]
}

// endBuffer keeps the last lastOutputBytes that are written to it.
type endBuffer struct{ text []byte }

func (b *endBuffer) Write(p []byte) (int, error) {
	b.text = append(b.text, p...)
	if len(b.text) > 2*lastOutputBytes {
		b.text = append(b.text[:0], b.text[len(b.text)-lastOutputBytes:]...)
	}
	return len(p), nil
}
