package admin

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// eventSubject returns the name of the instance that an event is about, or of its node if it has no instance.
func eventSubject(n *cli.NameResolver, e *model.Event) string {
	if e.Instance == "" && e.Node != "" {
		return "node " + n.Node(e.Node)
	}
	if e.InstanceName != "" {
		return e.InstanceName
	}
	if name := n.Instance(e.Instance); name != e.Instance { // an unknown ID resolves to itself
		return name
	}
	return "" // the instance was deleted before the event, so it has no name; -o wide shows its ID
}

// eventActor returns the name of the user or node that caused an event.
func eventActor(n *cli.NameResolver, e *model.Event) string {
	if e.Principal == e.Node {
		return n.Node(e.Node)
	}
	return e.Principal
}

func eventView(n *cli.NameResolver) output.View[model.Event] {
	return output.View[model.Event]{
		Name: func(e *model.Event) string { return e.ID },
		Columns: []output.Column[model.Event]{
			{Title: "TIME", Wide: true, Cell: func(e *model.Event) string { return words.MilliTime(e.At) }},
			{Title: "AGE", Cell: func(e *model.Event) string { return output.Age(e.At) }},
			{Title: "TYPE", Cell: func(e *model.Event) string { return e.Type }},
			{Title: "OBJECT", Cell: func(e *model.Event) string { return eventSubject(n, e) }},
			{Title: "REASON", Cell: func(e *model.Event) string { return words.Reason(e.Reason) }},
			{Title: "MESSAGE", HasAdvice: true, Cell: n.EventMessage},
			{Title: "NODE", Wide: true, Cell: func(e *model.Event) string { return n.Node(e.Node) }},
			{Title: "BY", Wide: true, Cell: func(e *model.Event) string { return eventActor(n, e) }},
			{Title: "OBJECT ID", Wide: true, Cell: func(e *model.Event) string { return e.Object }},
			{Title: "SERIAL", Wide: true, Cell: func(e *model.Event) string { return strings.Join(e.Serials, ",") }},
			{Title: "ID", Wide: true, Cell: func(e *model.Event) string { return e.ID }},
		},
	}
}

// EventsCommand returns the "berth events" command.
func EventsCommand(a *cli.App) *cobra.Command {
	var follow bool
	var last int
	var timeout time.Duration
	var instance, object, after string
	c := &cobra.Command{
		Use:     "events",
		Aliases: []string{"event"},
		Short:   "Show recent events",
		Long: `Show recent cluster events, oldest first. Add --follow to stream new ones.

If the connection drops, the stream resumes where it left off. To start after a specific
event, pass its ID to --after.
If events were deleted in the meantime, you get a stream.gap event. With -o json, --follow
prints one event per line.`,
		Example: `  berth events -f
  berth events --instance demo --last 0
  berth events -f -o json | jq -r .message`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			if err := cli.RejectBoth(c, "instance", "object"); err != nil {
				return err
			}
			if err := cli.RejectBoth(c, "after", "last"); err != nil {
				return err
			}
			if after != "" && !follow {
				return cli.Usagef("--after requires --follow")
			}

			if instance != "" {
				i, err := cl.Instances.Get(c.Context(), instance)
				if err != nil {
					return err
				}
				object = i.ID
			}

			if follow {
				filter := client.EventFilter{After: after, Object: object}
				return followEvents(c.Context(), a, cl, filter, last, timeout)
			}

			events, err := latestEvents(c.Context(), cl, object, withOneMore(last))
			if err != nil {
				return err
			}
			names := cli.NewNameResolver(c.Context(), cl)
			return printLatest(a, c, eventView(names), events, last)
		}),
	}

	c.Flags().BoolVarP(&follow, "follow", "f", false, "stream new events")
	c.Flags().DurationVar(&timeout, "timeout", 0, "stop following after this long (default: never)")
	c.Flags().IntVarP(&last, "last", "n", 50, "number of past events to show (0 for all)")
	c.Flags().StringVar(&after, "after", "", "with --follow, resume after this event ID (see -o wide)")
	c.Flags().StringVar(&instance, "instance", "", "filter by instance")
	c.Flags().StringVar(&object, "object", "", "filter by object ID, e.g. a run, node or workspace ID")
	return c
}

// withOneMore returns how many items to fetch for --last, so that printLatest can tell whether there are older ones.
func withOneMore(last int) int {
	if last <= 0 {
		return last
	}
	return last + 1
}

// printLatest prints the last items of a list, or all of them if last is 0. If the default of --last cuts the list off,
// it says so.
func printLatest[T any](a *cli.App, c *cobra.Command, view output.View[T], items []T, last int) error {
	cutOff := last > 0 && len(items) > last
	if cutOff {
		items = items[len(items)-last:]
	}
	if err := output.PrintList(a.Printer, view, items); err != nil {
		return err
	}

	if cutOff && !c.Flags().Changed("last") {
		a.PrintNote("Showing only the last %d. To see all, add --last 0", last)
	}
	return nil
}

// latestEvents returns the most recent events, oldest first. It returns at most last events, or all of them if last is
// 0. If object isn't empty, it returns only the events about the object with that ID.
func latestEvents(ctx context.Context, cl *client.Client, object string, last int) ([]model.Event, error) {
	events, err := cli.ListAll(ctx, cl.Events, client.ListOptions{Object: object})
	if err != nil {
		return nil, err
	}
	if last > 0 && len(events) > last {
		events = events[len(events)-last:]
	}
	return events, nil
}

// followEvents streams new events. Unless the filter says where to resume, it prints the latest past events first.
// It returns nil when ctx is canceled or the timeout expires.
func followEvents(
	ctx context.Context, a *cli.App, cl *client.Client, filter client.EventFilter, last int, timeout time.Duration,
) error {
	ctx, cancel := cli.WithTimeout(ctx, timeout)
	defer cancel()

	var past []model.Event
	if filter.After == "" {
		var err error
		past, err = latestEvents(ctx, cl, filter.Object, last)
		if err != nil {
			return err
		}
	}
	if len(past) > 0 {
		filter.After = past[len(past)-1].ID
	}

	table := a.NewTable()
	printEvents := func(events []model.Event) error {
		// A resolver caches names, so use a new one each time to see objects that were just created.
		names := cli.NewNameResolver(ctx, cl)
		return output.PrintChanges(a.Printer, table, eventView(names), events)
	}
	if err := printEvents(past); err != nil {
		return err
	}

	for event, err := range cl.FollowEvents(ctx, filter) {
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if err := printEvents([]model.Event{event}); err != nil {
			return err
		}
	}
	return nil
}
