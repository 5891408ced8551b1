package cli

import (
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"

	"github.com/spf13/cobra"

	"berth/cmd/berth/input"
)

// Args returns a validator for the number of positional arguments. "NAME" stands for one argument, "NAME..." for one
// or more, and "[NAME]" for an optional one.
func Args(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		minArgs := 0
		maxArgs := len(names)
		for _, name := range names {
			if !strings.HasPrefix(name, "[") {
				minArgs++
			}
			if strings.Contains(name, "...") {
				maxArgs = len(args)
			}
		}

		switch {
		case len(args) < minArgs && c.Name() == "get" && listCommandOf(c.Parent()) != "":
			return Usagef("%s requires %s", c.CommandPath(), names[0]).Advise("To see what exists: `%s`", listCommandOf(c.Parent()))
		case len(args) > maxArgs && maxArgs > 0 && c.Parent() == c.Root() && groupOfNoun(c.Root(), args[0]) != nil:
			return nounError(c, args)
		case len(args) < minArgs:
			return withUsage(c, Usagef("%s requires %s", c.CommandPath(), strings.Join(names[len(args):minArgs], " and ")))
		case len(args) > maxArgs:
			return withUsage(c, Usagef("unexpected argument %q", args[maxArgs]))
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

// RequireChange returns a usage error if request is still its zero value, meaning that no flag changed anything.
func RequireChange(c *cobra.Command, request any) error {
	if reflect.ValueOf(request).IsZero() {
		return withUsage(c, Usagef("no changes specified"))
	}
	return nil
}

// ReadRequest reads a YAML or JSON file into v, or standard input if file is "-". It remembers the document, so that
// if the daemon rejects a field, the error can say where in the file that field is.
func (a *App) ReadRequest(file string, v any) error {
	name, read := file, func() ([]byte, error) { return os.ReadFile(a.Env.Path(file)) }
	if file == "-" {
		name, read = "standard input", func() ([]byte, error) { return io.ReadAll(a.Stdin) }
	}

	text, err := read()
	if err != nil {
		return fmt.Errorf("read request: %w", err)
	}
	if a.request, err = input.Read(name, text, v); err != nil {
		return Usagef("%v", err)
	}
	return nil
}
