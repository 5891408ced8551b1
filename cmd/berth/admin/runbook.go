package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/docs/runbooks"
	"berth/model"
)

// RunbookCommand returns the "berth admin runbook" command, which prints the pages in docs/runbooks.
func RunbookCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "runbook [NAME]",
		Short: "Show troubleshooting runbooks",
		Long: `Print the runbook named in an alert or in berth status, or list all runbooks. This works
even when berthd is down.

Links in runbooks are relative to /usr/share/doc/berth/runbooks.`,
		Example: `  berth admin runbook
  berth admin runbook node-unreachable`,
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
			names := output.Map(runbooks.All(), func(r runbooks.Runbook) string { return r.Name })
			return names, cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return output.PrintList(a.Printer, runbookView, runbooks.All())
			}

			r, known := runbooks.Find(args[0])
			if !known {
				return model.Errorf(model.CodeNotFound, "runbook %.40q not found", args[0]).
					Advise("To list runbooks: `berth admin runbook`")
			}

			if a.IsMachineReadable() {
				return a.WriteDocument(r)
			}
			_, err := fmt.Fprint(c.OutOrStdout(), r.Text)
			return err
		},
	}
}

var runbookView = output.View[runbooks.Runbook]{
	Columns: []output.Column[runbooks.Runbook]{
		{Title: "NAME", Cell: func(r *runbooks.Runbook) string { return r.Name }},
		{Title: "TITLE", Cell: func(r *runbooks.Runbook) string { return r.Title }},
	},
	Name: func(r *runbooks.Runbook) string { return r.Name },
}

// runbookCommandLines returns the "berth admin runbook" commands for the given warnings, joined with semicolons, or ""
// if there are none. It skips informational warnings, which don't need a runbook.
func runbookCommandLines(warnings []model.StatusWarning) string {
	var commands []string
	for _, w := range warnings {
		r, known := runbooks.Find(w.Code)
		if !known || w.Severity == model.SeverityInfo {
			continue
		}

		command := "berth admin runbook " + r.Name
		if !slices.Contains(commands, command) {
			commands = append(commands, command)
		}
	}
	return strings.Join(commands, "; ")
}
