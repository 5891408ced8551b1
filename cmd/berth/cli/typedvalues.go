package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/cmd/berth/quantity"
)

// emptyHint is the advice for an empty argument or flag value. An empty value usually comes from an unset shell
// variable, so berth rejects it rather than falling back on a default, such as the current login.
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
	// With a usage line such as "run [NAME] -- COMMAND", check only the name. It was omitted if "--" comes first.
	if strings.Contains(c.Use, "COMMAND") {
		nameOmitted := strings.Contains(c.Use, "[NAME]") && c.ArgsLenAtDash() == 0
		if nameOmitted || len(args) == 0 {
			return nil
		}
		args = args[:1] // the rest is the container's command
	}

	if slices.Contains(args, "") {
		return Usagef("%s got an empty argument", c.CommandPath()).Advise(emptyHint)
	}
	return nil
}

// checkFlagValues returns the first error that checkFlagValue finds among the flags on the command line. It parses the
// command line again, because pflag doesn't keep the text that the user typed.
func (a *App) checkFlagValues(c *cobra.Command) error {
	// Neither Find nor ParseAll can fail, because cobra has already parsed the same arguments.
	_, args, _ := c.Root().Find(a.args)
	var firstErr error
	_ = c.Flags().ParseAll(args, func(f *pflag.Flag, value string) error {
		if firstErr == nil {
			firstErr = checkFlagValue(f, value)
		}
		return nil
	})
	return firstErr
}

// checkFlagValue rejects two things that pflag accepts: an empty value, and a duration with a plus sign.
func checkFlagValue(f *pflag.Flag, value string) error {
	if value == "" && f.Annotations[allowEmptyAnnotation] == nil {
		return Usagef("--%s can't be empty", f.Name).Advise(emptyHint)
	}

	kind, _ := pflag.UnquoteUsage(f)
	if kind == "duration" || f.Name == "since" {
		if err := quantity.RejectPlus(value); err != nil {
			return Usagef("--%s: %v", f.Name, err)
		}
	}
	return nil
}
