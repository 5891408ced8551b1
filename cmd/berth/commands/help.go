package commands

import (
	_ "embed"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"berth/internal/flaghelp"
)

//go:embed SKILL.md
var skill string

// section is a group of commands in berth --help.
type section struct {
	title    string
	commands []*cobra.Command
}

// setHelp makes berth --help an overview that fits one screen, and shortens the help of commands with many flags.
func setHelp(root *cobra.Command, sections []section) {
	addHelpAll(root)
	standard := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		helpAllFlag := c.Flags().Lookup(helpAll)
		switch {
		case c == root:
			writeOverview(c.OutOrStdout(), root, sections)
		case helpAllFlag == nil: // the command has few enough flags to list them all
			standard(c, args)
		case helpAllFlag.Changed:
			writeFullHelp(c.OutOrStdout(), c)
		default:
			writeShortHelp(c.OutOrStdout(), c)
		}
	})
	flaghelp.Shorten(root)
}

// writeOverview writes the output of berth --help. It describes each command in the first section, and lists only the
// commands' names for the other sections.
func writeOverview(w io.Writer, root *cobra.Command, sections []section) {
	fmt.Fprintf(w, "berth: %s\n\n%s:\n", root.Short, sections[0].title)
	for _, c := range sections[0].commands {
		fmt.Fprintf(w, "  %-7s %s\n", c.Name(), c.Short)
	}

	fmt.Fprintln(w)
	for _, s := range sections[1:] {
		fmt.Fprintf(w, "%-9s", s.title+":")
		for _, c := range s.commands {
			if c.IsAvailableCommand() {
				fmt.Fprint(w, " ", c.Name())
			}
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, "\nAdd --help to any command for usage. For logins and exit codes: berth basics")
}
