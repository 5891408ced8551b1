package commands

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// section is a part of the list of commands in berth --help.
type section struct {
	title    string
	commands []*cobra.Command
}

// setHelp makes berth --help an overview that fits one screen, and puts the common flags first in the help of the commands.
func setHelp(root *cobra.Command, sections []section) {
	standard := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		if c == root {
			writeOverview(c.OutOrStdout(), root, sections)
			return
		}
		standard(c, args)
	})
	usage := root.UsageFunc()
	root.SetUsageFunc(func(c *cobra.Command) error {
		common, others := splitFlags(c)
		if !common.HasFlags() {
			return usage(c)
		}
		_, err := fmt.Fprintf(c.OutOrStderr(), "Usage:\n  %s\n\nExamples:\n%s\n\nCommon flags:\n%s\nOther flags:\n%s\nGlobal Flags:\n%s",
			c.UseLine(), c.Example, common.FlagUsages(), others.FlagUsages(), c.InheritedFlags().FlagUsages())
		return err
	})
}

// writeOverview describes the commands of the first section, and names the others.
func writeOverview(w io.Writer, root *cobra.Command, sections []section) {
	fmt.Fprintf(w, "berth: %s\n\n%s:\n", root.Short, sections[0].title)
	for _, c := range sections[0].commands {
		fmt.Fprintf(w, "  %-7s %s\n", c.Name(), c.Short)
	}
	fmt.Fprintln(w)
	for _, s := range sections[1:] {
		fmt.Fprintf(w, "%-11s", s.title+":")
		for _, c := range s.commands {
			if c.IsAvailableCommand() {
				fmt.Fprint(w, " ", c.Name())
			}
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, "\nAdd --help to any command. berth basics explains logins and exit codes.")
}

// fewFlags is the largest number of flags that a help text shows in one list.
const fewFlags = 15

// splitFlags returns the flags that the examples of a command use, and the other flags. A command with few flags has no
// common ones.
func splitFlags(c *cobra.Command) (common, others *pflag.FlagSet) {
	var all []*pflag.Flag
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			all = append(all, f)
		}
	})
	common, others = new(pflag.FlagSet), new(pflag.FlagSet)
	used := strings.Fields(c.Example)
	for _, f := range all {
		if len(all) > fewFlags && (slices.Contains(used, "--"+f.Name) || f.Shorthand != "" && slices.Contains(used, "-"+f.Shorthand)) {
			common.AddFlag(f)
		} else {
			others.AddFlag(f)
		}
	}
	return common, others
}
