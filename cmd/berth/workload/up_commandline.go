package workload

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model/redact"
)

// upLine returns the current berth up command line with the given name and extra flags, for use in a suggestion. It
// repeats the flags and command that the user typed, since the suggestion would otherwise ask for different settings.
func (u *upFlags) upLine(name string, flags ...string) string {
	words := slices.Concat([]string{"up"}, strings.Fields(name), flags)
	for _, typed := range u.typedFlags {
		if !slices.Contains(flags, typed[0]) {
			words = append(words, typed...)
		}
	}

	if u.typedFile != "" {
		words = append(words, "-f", u.typedFile)
	}
	if len(u.typedCommand) > 0 {
		words = append(words, "--")
		words = append(words, u.typedCommand...)
	}
	return "berth " + strings.Join(output.Map(words, cli.LocalQuote), " ")
}

// typedFlags returns the flags on the command line for upLine, each as a list of words. It omits the value of an --env
// that looks like a secret, because messages end up in logs.
func typedFlags(a *cli.App, c *cobra.Command) (flags [][]string) {
	a.VisitTypedFlags(c, func(flag *pflag.Flag, value string) {
		switch flag.Name {
		case "file", "from-file", "name", "recreate", "dry-run":
			return // upLine and its callers choose these flags
		}
		if flag.Name == "env" && redact.IsSecretVariable(value) {
			value = variableName(value)
		}

		// NoOptDefVal is the value that a flag takes when it's given without one.
		switch flag.NoOptDefVal {
		case "": // the flag requires a value
			flags = append(flags, []string{"--" + flag.Name, value})
		case value: // the bare flag implies this value
			flags = append(flags, []string{"--" + flag.Name})
		default: // an optional value must be attached with =
			flags = append(flags, []string{"--" + flag.Name + "=" + value})
		}
	})
	return flags
}
