package tenancy

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/model"
)

// ProjectCommand returns the "berth project" command group.
func ProjectCommand(a *cli.App) *cobra.Command {
	return a.Group("project", "Group instances and jobs into projects", []string{"projects"}, cli.ProjectTitles,
		projectListCommand(a), projectGetCommand(a), projectCreateCommand(a), projectSetCommand(a),
		projectRemoveCommand(a))
}

func projectView(*cli.NameResolver) output.View[model.Project] {
	return output.View[model.Project]{
		ID: func(p *model.Project) string { return p.ID },
		Columns: []output.Column[model.Project]{
			{Title: "TITLE", IsVerbatim: true, Cell: func(p *model.Project) string { return p.Title }},
			{Title: "STATUS", Cell: func(p *model.Project) string { return p.Status }},
			{Title: "DESCRIPTION", IsVerbatim: true, Cell: func(p *model.Project) string {
				return model.TextOf(p.Description)
			}},
			{Title: "AGE", Cell: func(p *model.Project) string { return output.Age(p.CreatedAt) }},
			{Title: "ID", Wide: true, Cell: func(p *model.Project) string { return p.ID }},
		},
	}
}

func projectListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short: "List projects",
		Example: `  berth project ls
  berth project ls -w vision -o wide`,
	}, cli.Projects.All(), projectView)
}

// projectWithStats is a project together with the number of its runs in each phase, such as pending or running.
type projectWithStats struct {
	*model.Project
	Stats *model.ProjectStats `json:"stats"`
}

func projectDetail(p *projectWithStats) []output.Section {
	phases := slices.Sorted(maps.Keys(p.Stats.ByStatus))
	phaseRows := output.Map(phases, func(phase string) []string {
		return []string{phase, strconv.Itoa(p.Stats.ByStatus[phase])}
	})

	return []output.Section{
		{Label: "Title", IsVerbatim: true, Text: p.Title},
		{Label: "ID", Text: p.ID},
		{Label: "Description", IsVerbatim: true, Text: model.TextOf(p.Description)},
		{Label: "Icon", Text: model.TextOf(p.Icon)},
		{Label: "Status", Text: p.Status},
		{Label: "Settings", Text: string(p.Settings)},
		{Label: "Created", Text: output.Time(p.CreatedAt)},
		{Label: "Updated", Text: output.Time(p.UpdatedAt)},
		{Label: "Runs", Text: strconv.Itoa(p.Stats.Total)},
		{Label: "By phase", Rows: phaseRows},
	}
}

func projectGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:   "get TITLE",
		Short: "Show a project and its run counts",
		Long: `Show a project and its run counts by phase. You can refer to it by title or ID. Runs that
are older than the retention period (history.keep_days) aren't counted.`,
		Example: `  berth project get speech -w vision`,
	}, getProjectWithStats, projectWithStatsView)
}

func getProjectWithStats(ctx context.Context, cl *client.Client, project string) (*projectWithStats, error) {
	ref, err := cli.WorkspaceRef(ctx, cl, nil)
	if err != nil {
		return nil, err
	}

	p, err := cl.Projects(ref).Get(ctx, project)
	if err != nil {
		return nil, err
	}

	stats, err := cl.ProjectStats(ctx, ref, p.ID)
	if err != nil {
		return nil, err
	}
	return &projectWithStats{Project: p, Stats: stats}, nil
}

// projectWithStatsView has the same columns as projectView, and adds the run counts in the detail view.
func projectWithStatsView(n *cli.NameResolver) output.View[projectWithStats] {
	var columns []output.Column[projectWithStats]
	for _, c := range projectView(n).Columns {
		columns = append(columns, output.Column[projectWithStats]{
			Title: c.Title,
			Wide:  c.Wide,
			Cell:  func(p *projectWithStats) string { return c.Cell(p.Project) },
		})
	}

	return output.View[projectWithStats]{
		Columns: columns,
		Detail:  projectDetail,
		ID:      func(p *projectWithStats) string { return p.ID },
	}
}

// addProjectFlags adds the flags shared by "project create" and "project set".
func addProjectFlags(c *cobra.Command, description, icon **string, settings *json.RawMessage) {
	f := c.Flags()
	f.Var(quantity.TextFlag(description), "description", "project description")
	f.Var(quantity.TextFlag(icon), "icon", "project icon, e.g. an emoji")
	cli.AllowEmpty(f, "description", "icon")
	f.Func("settings", "custom settings as a JSON `object` (replaces existing settings)", func(text string) error {
		*settings = json.RawMessage(text)
		if !json.Valid(*settings) {
			return errors.New("invalid JSON")
		}
		return nil
	})
}

const statusFlagHelp = "free-form project status (default: " + model.ProjectActive + ")"

func projectCreateCommand(a *cli.App) *cobra.Command {
	var r model.CreateProjectRequest
	c := &cobra.Command{
		Use:   "create TITLE",
		Short: "Create a project",
		Long: `Create a project to group related instances and jobs.
To add an instance to it: berth up --project TITLE
To see costs per project: berth usage --by project`,
		Example:           `  berth project create speech --description "Speech recognition models" -w vision`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithWorkspace(func(c *cobra.Command, cl *client.Client, ref string, args []string) error {
			r.Title = args[0]
			p, err := cl.Projects(ref).Create(c.Context(), r)
			if err != nil {
				return err
			}
			return a.PrintResult(p, p.Title, "project %s created", model.ShellWord(p.Title))
		}),
	}

	addProjectFlags(c, &r.Description, &r.Icon, &r.Settings)
	c.Flags().StringVar(&r.Status, "status", "", statusFlagHelp)
	return c
}

func projectSetCommand(a *cli.App) *cobra.Command {
	var change model.UpdateProjectRequest
	c := &cobra.Command{
		Use:     "set TITLE",
		Short:   "Change a project",
		Long:    `Change a project's settings. You can refer to it by title or ID.`,
		Example: `  berth project set speech --title voice --status completed`,
		RunE: a.WithWorkspace(func(c *cobra.Command, cl *client.Client, ref string, args []string) error {
			if err := cli.RequireChange(c, change); err != nil {
				return err
			}

			p, err := cl.Projects(ref).Update(c.Context(), args[0], change, 0 /* ifIndex */)
			if err != nil {
				return err
			}
			return a.PrintResult(p, p.Title, "project %s updated", model.ShellWord(p.Title))
		}),
	}

	addProjectFlags(c, &change.Description, &change.Icon, &change.Settings)
	c.Flags().Var(quantity.TextFlag(&change.Title), "title", "new title")
	c.Flags().Var(quantity.TextFlag(&change.Status), "status", statusFlagHelp)
	return c
}

func projectRemoveCommand(a *cli.App) *cobra.Command {
	return cli.DeleteCommand(a, cobra.Command{
		Use:     "rm TITLE...",
		Short:   "Delete empty projects",
		Long:    `Delete projects that have no instances. Past costs stay in the ledger under the project ID.`,
		Example: `  berth project rm speech`,
	}, cli.Projects, "project %s deleted")
}
