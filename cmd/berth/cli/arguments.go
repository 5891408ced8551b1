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

// Args returns a validator for the number of positional arguments. names are the placeholders from a usage line: "NAME"
// stands for one argument, "NAME..." for one or more, and "[NAME]" for an optional one.
func Args(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		minArgs := 0
		maxArgs := len(names)
		for _, name := range names {
			if !strings.HasPrefix(name, "[") {
				minArgs++
			}
			if strings.Contains(name, "...") {
				maxArgs = len(args) // no upper limit
			}
		}

		if len(args) < minArgs {
			// Someone who runs "get" without a name is probably looking for a list.
			if c.Name() == "get" {
				if list := listCommandOf(c.Parent()); list != "" {
					return Usagef("%s requires %s", c.CommandPath(), names[0]).Advise("To see what exists: `%s`", list)
				}
			}
			missing := strings.Join(names[len(args):minArgs], " and ")
			return withUsage(c, Usagef("%s requires %s", c.CommandPath(), missing))
		}

		if len(args) > maxArgs {
			// The extra argument may be a kubectl-style resource type, as in "berth get volume NAME".
			topLevel := c.Parent() == c.Root()
			if topLevel && maxArgs > 0 && groupOfNoun(c.Root(), args[0]) != nil {
				return nounError(c, args)
			}
			return withUsage(c, Usagef("unexpected argument %q", args[maxArgs]))
		}
		return nil
	}
}

// RejectBoth returns a usage error if both of the named flags are set.
func RejectBoth(c *cobra.Command, flag1, flag2 string) error {
	if c.Flags().Changed(flag1) && c.Flags().Changed(flag2) {
		return Usagef("--%s and --%s can't be combined", flag1, flag2)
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
	name := file
	var text []byte
	var err error
	if file == "-" {
		name = "standard input"
		text, err = io.ReadAll(a.Stdin)
	} else {
		text, err = os.ReadFile(a.Env.Path(file))
	}
	if err != nil {
		return fmt.Errorf("read request: %w", err)
	}

	a.request, err = input.Read(name, text, v)
	if err != nil {
		return Usagef("%v", err)
	}
	return nil
}
