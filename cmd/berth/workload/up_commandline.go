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

// Messages of berth up suggest a next command, such as the same call with --recreate.

// upLine returns the command line of this call with a name and additional flags. The typed flags and the typed command
// are repeated, because without them the suggested command would request an instance with other settings.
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
		words = append(append(words, "--"), u.typedCommand...)
	}
	return "berth " + strings.Join(output.Map(words, cli.LocalQuote), " ")
}

// typedFlags returns the flags of this call for upLine, each flag as a list of words. The value of an --env that
// looks like a secret is left out, because messages end up in logs.
func typedFlags(a *cli.App, c *cobra.Command) (flags [][]string) {
	a.VisitTypedFlags(c, func(flag *pflag.Flag, value string) {
		if flag.Name == "env" && redact.IsSecretVariable(value) {
			value = variableName(value)
		}

		switch {
		case slices.Contains([]string{"file", "from-file", "name", "recreate", "dry-run"}, flag.Name): // upLine and its callers choose these flags
		case flag.NoOptDefVal == "":
			flags = append(flags, []string{"--" + flag.Name, value})
		case flag.NoOptDefVal == value:
			flags = append(flags, []string{"--" + flag.Name})
		default:
			flags = append(flags, []string{"--" + flag.Name + "=" + value})
		}
	})
	return flags
}
