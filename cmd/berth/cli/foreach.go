package cli

import (
	"context"
	"errors"

	"berth/api/client"
)

// ForEach calls do for each item and joins the errors. It keeps going after an error, unless the user has interrupted
// the command.
func ForEach[T any](ctx context.Context, items []T, do func(T) error) error {
	var errs []error
	for _, item := range items {
		err := do(item)
		errs = append(errs, err)
		if ctx.Err() != nil || errors.Is(err, context.Canceled) {
			break
		}
	}
	return errors.Join(errs...)
}

// ForEach is like the ForEach function, but prints a line after each success. doneFormat is the format of that line,
// with %s for the name.
func (a *App) ForEach(ctx context.Context, names []string, doneFormat string, do func(name string) error) error {
	return ForEach(ctx, names, func(name string) error {
		if err := do(name); err != nil {
			return err
		}
		return a.PrintDone(name, doneFormat, name)
	})
}

// CheckAll returns an error unless the daemon would accept every change that send requests for the items. It changes
// nothing, so a command calls it to do all of its work or none. send must not print, ask or wait (see client.Record).
func CheckAll[T any](ctx context.Context, cl *client.Client, items []T, send func(context.Context, T) error) error {
	changes, err := client.Record(ctx, func(ctx context.Context) error {
		return ForEach(ctx, items, func(item T) error { return send(ctx, item) })
	})
	if err != nil {
		return err
	}
	if len(changes) < 2 {
		return nil // a single request can't be done in part
	}
	return cl.Check(ctx, changes)
}

// FindAll returns an error unless each of refs names an object in the collection.
func FindAll[T any](ctx context.Context, objects client.Collection[T], refs []string) error {
	return ForEach(ctx, refs, func(ref string) error {
		_, err := objects.Get(ctx, ref)
		return err
	})
}
