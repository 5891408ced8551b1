package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/cmd/berth/quantity"
)

// emptyHint is the advice for an empty argument or flag value. These usually come from an unset shell variable, so
// berth rejects them rather than falling back on a default, such as the current login.
const emptyHint = "If you used a shell variable, check that it's set"

const allowEmptyAnnotation = "allow-empty"

// AllowEmpty marks flags for which the empty string is a valid value. All other flags reject it.
func AllowEmpty(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		Must(flags.SetAnnotation(name, allowEmptyAnnotation, []string{"true"}))
	}
}

// checkEmptyArguments rejects empty arguments, except within a command that will run in a container.
func checkEmptyArguments(c *cobra.Command, args []string) error {
	if strings.Contains(c.Use, "COMMAND") {
		if strings.Contains(c.Use, "[NAME]") && c.ArgsLenAtDash() == 0 {
			return nil
		}
		args = args[:min(1, len(args))]
	}

	if slices.Contains(args, "") {
		return Usagef("%s got an empty argument", c.CommandPath()).Advise(emptyHint)
	}
	return nil
}

// checkFlagValues returns the first error that checkFlagValue finds among the flags on the command line. It parses the
// command line again, because a flag doesn't remember what was typed.
func (a *App) checkFlagValues(c *cobra.Command) (err error) {
	_, args, _ := c.Root().Find(a.args)
	_ = c.Flags().ParseAll(args, func(f *pflag.Flag, value string) error { // cobra has parsed the same arguments already
		switch kind, _ := pflag.UnquoteUsage(f); {
		case err != nil:
		case value == "" && f.Annotations[allowEmptyAnnotation] == nil:
			err = Usagef("--%s can't be empty", f.Name).Advise(emptyHint)
		case kind == "duration" || f.Name == "since":
			if cause := quantity.RejectPlus(value); cause != nil {
				err = Usagef("--%s: %v", f.Name, cause)
			}
		}
		return nil
	})
	return err
}
