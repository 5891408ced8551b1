package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/output"
	"berth/gpu"
)

// ViewFunc builds the view (table columns and detail page) used to print objects. The resolver turns IDs into names.
type ViewFunc[T any] func(*NameResolver) output.View[T]

// ListCommand returns a command that lists objects once or, with --watch, whenever they change. The command is named
// "ls" unless c.Use is set.
func ListCommand[T any](a *App, c cobra.Command, fetch Fetcher[T], view ViewFunc[T]) *cobra.Command {
	if c.Use == "" {
		c.Use = "ls"
		c.Aliases = []string{"list"}
	}

	w := AddWatchFlags(&c)
	c.RunE = a.WithClient(func(cmd *cobra.Command, cl *client.Client, _ []string) error {
		return ShowList(cmd.Context(), a, cl, w, fetch, view)
	})
	return &c
}

// ShowList prints a list once or, with --watch, whenever it changes.
func ShowList[T any](
	ctx context.Context, a *App, cl *client.Client, w *WatchFlags, fetch Fetcher[T], view ViewFunc[T],
) error {
	if w.Enabled {
		return watch(ctx, a, cl, w.timeout, fetch, view)
	}

	items, err := fetch(ctx, cl)
	if err != nil {
		return err
	}

	v := view(NewNameResolver(ctx, cl))
	if err := output.PrintList(a.Printer, v, items); err != nil {
		return err
	}
	if v.Notes != nil && a.IsForPeople() {
		printNotes(a, v, items)
	}
	if v.Total != nil && len(items) > 0 && a.IsForPeople() && !a.NoHeaders {
		a.PrintNote("%s", v.Total(items))
	}
	return nil
}

// printNotes writes the view's notes about the items to standard error, up to a limit.
func printNotes[T any](a *App, view output.View[T], items []T) {
	const maxNotes = 5
	var notes []string
	for i := range items {
		notes = append(notes, view.Notes(&items[i])...)
	}

	for _, note := range notes[:min(len(notes), maxNotes)] {
		a.PrintNote("%s", note)
	}
	if omitted := len(notes) - maxNotes; omitted > 0 {
		a.PrintNote("and %d more", omitted)
	}
}

// GetCommand returns a command that shows one object once or, with --watch, whenever it changes.
func GetCommand[T any](
	a *App, c cobra.Command, get func(context.Context, *client.Client, string) (*T, error), view ViewFunc[T],
) *cobra.Command {
	w := AddWatchFlags(&c)
	c.RunE = a.WithClient(func(cmd *cobra.Command, cl *client.Client, args []string) error {
		ref := "" // some commands make the argument optional
		if len(args) > 0 {
			ref = args[0]
		}
		return ShowObject(cmd.Context(), a, cl, w, ref, get, view)
	})
	return &c
}

// ShowObject prints an object's detail page. With --watch, it instead prints the object's row whenever it changes.
func ShowObject[T any](
	ctx context.Context, a *App, cl *client.Client, w *WatchFlags, ref string,
	get func(context.Context, *client.Client, string) (*T, error), view ViewFunc[T],
) error {
	if w.Enabled {
		fetch := func(ctx context.Context, cl *client.Client) ([]T, error) {
			item, err := get(ctx, cl, ref)
			if err != nil {
				return nil, err
			}
			return []T{*item}, nil
		}
		return watch(ctx, a, cl, w.timeout, fetch, view)
	}

	item, err := get(ctx, cl, ref)
	if err != nil {
		return err
	}

	v := view(NewNameResolver(ctx, cl))
	return output.PrintObject(a.Printer, item, v.NameOf(item), v.Detail)
}

// DeleteCommand returns a command that deletes the objects named in its arguments. done is the format of the line
// printed after each deletion, with %s for the name.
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

// PageSize is the number of objects to request per page of a list.
const PageSize = 500

// ListAll fetches every page of a list and returns all the objects.
func ListAll[T any](ctx context.Context, list client.Collection[T], o client.ListOptions) ([]T, error) {
	o.Limit = PageSize
	var items []T
	for item, err := range client.All(ctx, list, o) {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// AllDevices returns the devices that match o, sorted by node and index. Each GPU is followed by its MIG slices (the
// hardware partitions of that GPU).
func AllDevices(ctx context.Context, cl *client.Client, o client.ListOptions) ([]gpu.Device, error) {
	devices, err := ListAll(ctx, cl.Devices, o)
	if err != nil {
		return nil, err
	}

	indexes := map[string]int{} // keyed by UUID
	for _, d := range devices {
		indexes[d.UUID] = d.Index
	}

	// indexOfGPU returns the index of a whole GPU, or of the GPU that a slice belongs to.
	indexOfGPU := func(d gpu.Device) int { return indexes[cmp.Or(d.Parent, d.UUID)] }

	slices.SortStableFunc(devices, func(x, y gpu.Device) int {
		return cmp.Or(
			cmp.Compare(x.Node, y.Node),
			cmp.Compare(indexOfGPU(x), indexOfGPU(y)),
			cmp.Compare(x.Parent, y.Parent), // a whole GPU has no parent, so it sorts before its slices
			cmp.Compare(x.Index, y.Index),
		)
	})
	return devices, nil
}
