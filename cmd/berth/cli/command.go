package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"

	"github.com/spf13/cobra"

	"berth/cmd/berth/input"
)

// Group makes a command that only has subcommands (verbs). names lists the shell completions for the arguments of the
// subcommands; nil: the names of instances.
func (a *App) Group(use, short string, aliases []string, names NameLister, verbs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Aliases: aliases, Args: cobra.ArbitraryArgs, RunE: helpOrUnknown}
	for _, verb := range verbs {
		if names != nil {
			a.completeArguments(verb, names)
		}
		c.AddCommand(verb)
	}
	return c
}

// usualAliases are the other names of subcommands that have no aliases of their own.
var usualAliases = map[string][]string{"get": {"show"}, "create": {"new"}, "set": {"update"}, "rm": {"delete", "remove"}}

// AddDefaults gives c and its subcommands the usual aliases, a check of the number of arguments, and shell completion.
// The check and the completion follow the usage line. A command with COMMAND in its usage line checks its arguments
// itself. flags maps the name of a flag to the completion of its values.
func (a *App) AddDefaults(c *cobra.Command, flags map[string]cobra.CompletionFunc) {
	for _, sub := range c.Commands() {
		a.AddDefaults(sub, flags)
	}
	if c.Aliases == nil {
		c.Aliases = usualAliases[c.Name()]
	}
	if c.Args == nil && !strings.Contains(c.Use, "COMMAND") {
		c.Args = Args(argumentsOf(c)...)
	}
	addSameFlags(c)
	a.completeArguments(c, InstanceNames)
	completeFlags(c, flags)
}

// argumentsOf returns the arguments in the usage line of a command, such as NAME... and [DIRECTORY].
func argumentsOf(c *cobra.Command) (names []string) {
	for _, word := range strings.Fields(c.Use)[1:] {
		if strings.HasPrefix(strings.TrimLeft(word, "[("), "-") { // a flag
			break
		}
		names = append(names, word)
	}
	return names
}

// helpOrUnknown shows the help of a command that only has subcommands, or an error for an unknown
// subcommand.
func helpOrUnknown(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return c.Help()
	}
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	hint := "it has " + strings.Join(names, ", ")
	c.SuggestionsMinimumDistance = 2
	if usual := cmp.Or(foreignCommands[args[0]], SlurmCommands[args[0]]); usual != "" && !c.HasParent() {
		hint = "use " + usual
	} else if near := c.SuggestionsFor(args[0]); len(near) > 0 {
		hint = "did you mean " + strings.Join(near, " or ") + "?"
	}
	return Usagef("%s has no command %q: %s", c.CommandPath(), args[0], hint)
}

// Args checks the number of positional arguments. "NAME" stands for one argument, "NAME..." for one
// or more, "[NAME]" for an optional one.
func Args(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		minArgs, maxArgs := 0, len(names)
		for _, name := range names {
			if !strings.HasPrefix(name, "[") {
				minArgs++
			}
			if strings.Contains(name, "...") {
				maxArgs = len(args)
			}
		}
		switch {
		case len(args) < minArgs:
			return Usagef("%s needs %s: see %s --help", c.CommandPath(), strings.Join(names[len(args):minArgs], " and "), c.CommandPath())
		case len(args) > maxArgs:
			return Usagef("%s has an extra argument %q: see %s --help", c.CommandPath(), args[maxArgs], c.CommandPath())
		}
		return nil
	}
}

// RejectBoth returns an error if both flags are set.
func RejectBoth(c *cobra.Command, x, y string) error {
	if c.Flags().Changed(x) && c.Flags().Changed(y) {
		return Usagef("--%s and --%s can't be combined", x, y)
	}
	return nil
}

// Must panics with an error that only a bug in this program can cause.
func Must(err error) {
	if err != nil {
		panic(err)
	}
}

// ReadRequest reads a file of YAML or JSON into v. The file "-" is standard input. If the daemon refuses
// a field of the request, the error says where the file has the field.
func (a *App) ReadRequest(file string, v any) error {
	name, read := file, func() ([]byte, error) { return os.ReadFile(file) }
	if file == "-" {
		name, read = "standard input", func() ([]byte, error) { return io.ReadAll(a.Stdin) }
	}
	text, err := read()
	if err != nil {
		return fmt.Errorf("read the request: %w", err)
	}
	if a.request, err = input.Read(name, text, v); err != nil {
		return Usagef("%v", err)
	}
	return nil
}

// ForEach calls do for each item, and returns all errors together. After an error, ForEach continues with the next
// item, unless the user has interrupted the command.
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

// ForEach calls the function ForEach, and prints a line after each success. done is its format, with %s for the name.
func (a *App) ForEach(ctx context.Context, names []string, done string, do func(name string) error) error {
	return ForEach(ctx, names, func(name string) error {
		err := do(name)
		if err == nil {
			a.PrintLine(done, name)
		}
		return err
	})
}

// RequireChange returns an error if the flags of a command have left a request empty.
func RequireChange(c *cobra.Command, request any) error {
	if reflect.ValueOf(request).IsZero() {
		return Usagef("%s needs something to change: see %s --help", c.CommandPath(), c.CommandPath())
	}
	return nil
}

// WithYesFlag adds the flag --yes to a command, and returns the command.
func (a *App) WithYesFlag(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVarP(&a.Yes, "yes", "y", false, "don't ask for confirmation")
	return c
}

// ConfirmOnTerminal asks like Confirm. With --yes or without a terminal, it returns nil and asks nothing.
func (a *App) ConfirmOnTerminal(format string, args ...any) error {
	if a.Yes || !a.IsInteractive() {
		return nil
	}
	return a.Confirm(format, args...)
}

// ConfirmEffects shows the effects of a command and asks a question. Without a terminal, the error asks for --yes.
func (a *App) ConfirmEffects(effects []string, format string, args ...any) error {
	if !a.IsInteractive() {
		return Usagef("%s; nothing was changed, because this needs a confirmation: add --yes", strings.Join(effects, "; "))
	}
	for _, line := range effects {
		a.PrintNote("%s", line)
	}
	return a.Confirm(format, args...)
}
