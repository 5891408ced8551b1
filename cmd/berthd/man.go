package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// manCommand returns the hidden command that generates berthd's man pages when the distribution packages are built.
func manCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "man DIR",
		Short:  "Write man pages to a directory",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			root := c.Root()
			root.DisableAutoGenTag = true // the output must not depend on the date
			return doc.GenManTree(root, &doc.GenManHeader{
				Title:   "BERTHD",
				Section: "8",
				Source:  "berth",
				Manual:  "berth",
			}, args[0])
		},
	}
}
