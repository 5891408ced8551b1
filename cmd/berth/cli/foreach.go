package cli

import (
	"context"
	"errors"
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
		a.PrintLine(doneFormat, name)
		return nil
	})
}
