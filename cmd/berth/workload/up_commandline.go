package workload

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
)

// Messages of berth up suggest a next command, such as the same call with --recreate.

// upLine returns the command line of this call with additional flags. The flags that the user has entered (typedFlags)
// are repeated, because without them the suggested command would request an instance with other settings.
func (u *upFlags) upLine(name string, flags ...string) string {
	words := append([]string{"up"}, flags...)
	for _, typed := range u.typedFlags {
		if !slices.Contains(flags, typed[0]) {
			words = append(words, typed...)
		}
	}
	return u.commandLine(name, words...)
}

// commandLine returns a berth command line to suggest in a message, with the -f of this call. A name adds --name.
func (u *upFlags) commandLine(name string, words ...string) string {
	if u.typedFile != "" {
		words = append(words, "-f", u.typedFile)
	}
	if name != "" {
		words = append(words, "--name", name)
	}
	return "berth " + strings.Join(output.Map(words, cli.LocalQuote), " ")
}

// typedFlags returns the flags of this call for upLine, each flag as a list of words. The value of an --env that
// matches secretVariable is left out, because messages end up in logs.
func typedFlags(a *cli.App, c *cobra.Command) (flags [][]string) {
	a.VisitTypedFlags(c, func(flag *pflag.Flag, value string) {
		if flag.Name == "env" && secretVariable.MatchString(value) {
			value = variableName(value)
		}
		switch {
		case slices.Contains([]string{"file", "from-file", "name", "recreate"}, flag.Name): // upLine and its callers add these flags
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
