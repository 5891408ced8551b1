// Package flaghelp adjusts how the help of berth and berthd lists flags.
package flaghelp

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Shorten makes the help of root and its subcommands list a boolean flag as --yes, as docker and gh do, and not as
// --yes[=true|false]. Call it after setting root's help function.
func Shorten(root *cobra.Command) {
	writeHelp := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		c.LocalFlags().VisitAll(shorten)
		c.InheritedFlags().VisitAll(shorten)
		writeHelp(c, args)
	})
}

func shorten(flag *pflag.Flag) {
	if flag.Value.Type() == "bool" {
		flag.Value = plainValue{flag.Value}
	}
}

// plainValue hides a value's IsBoolFlag method, which is what pflag adds the suffix for. Parsing doesn't depend on it.
type plainValue struct{ pflag.Value }
