package tenancy

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// WhoamiCommand returns the "berth whoami" command.
func WhoamiCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "whoami",
		Short: "Show the current user and their workspace roles",
		Example: `  berth whoami
  berth whoami -o json | jq .workspaces`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			me, err := cl.Identity(c.Context())
			if err != nil {
				return err
			}
			return output.PrintObject(a.Printer, me, me.User, identityDetail)
		}),
	}
}

func identityDetail(me *model.Identity) []output.Section {
	rights := "based on workspace role"
	if me.ClusterAdmin {
		rights = "cluster admin"
	}
	if me.ReadOnly {
		rights += ", read-only"
	}
	if !me.ReadContents { // can't read data such as logs and files
		rights += ", metadata only"
	}

	workspaces := output.Map(me.Workspaces, func(w model.WorkspaceRole) []string {
		return []string{w.Slug, string(w.Role)}
	})

	note := ""
	if me.HasMore {
		note = "run berth workspace ls to see all workspaces"
	}

	return []output.Section{
		{Label: "User", Text: me.User},
		{Label: "Permissions", Text: rights},
		{Label: "Workspaces", Rows: workspaces},
		{Label: "Note", Text: note},
	}
}
