package tenancy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
	"berth/model/label"
)

func workspaceView(*cli.NameResolver) output.View[model.Workspace] {
	return output.View[model.Workspace]{
		ID: func(w *model.Workspace) string { return w.ID },
		Columns: []output.Column[model.Workspace]{
			{Title: "SLUG", Cell: func(w *model.Workspace) string { return w.Slug }},
			{Title: "NAME", IsVerbatim: true, Cell: func(w *model.Workspace) string { return model.TextOf(w.Name) }},
			{Title: "STATUS", Cell: workspaceStatus},
			{Title: "PLAN", Cell: func(w *model.Workspace) string { return string(w.Plan) }},
			{Title: "MAX RUNS", Cell: func(w *model.Workspace) string {
				return model.FormatLimit(w.Limits.MaxConcurrentRuns, words.Number)
			}},
			{Title: "AGE", Cell: func(w *model.Workspace) string { return output.Age(w.CreatedAt) }},
			{Title: "DAILY BUDGET", Wide: true, Cell: func(w *model.Workspace) string {
				return model.FormatLimit(w.Limits.DailyBudget, words.ExactMoney)
			}},
			{Title: "POOLS", Wide: true, Cell: poolsText},
			{Title: "ID", Wide: true, Cell: func(w *model.Workspace) string { return w.ID }},
			{Title: "DESCRIPTION", IsVerbatim: true, Wide: true, Cell: func(w *model.Workspace) string {
				return model.TextOf(w.Description)
			}},
		},
		Detail: workspaceDetail,
	}
}

func workspaceStatus(w *model.Workspace) string {
	switch {
	case w.IsArchived():
		return "archived"
	case w.KillSwitch:
		return "kill switch on"
	case w.IsDefault:
		return "active (default workspace)"
	}
	return "active"
}

func workspaceDetail(w *model.Workspace) []output.Section {
	identity := []output.Section{
		{Label: "Slug", Text: slugText(w)},
		{Label: "Name", IsVerbatim: true, Text: model.TextOf(w.Name)},
		{Label: "ID", Text: w.ID},
		{Label: "Description", IsVerbatim: true, Text: model.TextOf(w.Description)},
		{Label: "Status", Text: workspaceStatus(w)},
	}

	access := cli.AccessGrants(model.WebOwner, nil, w.DefaultResultsAccess, nil)
	settings := []output.Section{
		{Label: "Data retention", Text: retentionText(w)},
		{Label: "Default idle timeout", Text: idleDefaultText(w)},
		{Label: "Job access", Text: strings.Join(access, " ")},
		{Label: "Pools", Text: poolsText(w)},
		{Label: "On GPU fault", Text: string(w.OnFault)},
		{Label: "Settings", Text: string(w.Settings)},
		{Label: "Created", Text: output.Time(w.CreatedAt)},
		{Label: "Updated", Text: output.Time(w.UpdatedAt)},
		{Label: "Archived", Text: output.Time(w.ArchivedAt)},
	}
	return slices.Concat(identity, limitSections(w), settings)
}

func poolsText(w *model.Workspace) string { return cmp.Or(strings.Join(w.Pools, ","), label.Open) }

// idleDefaultText returns the default idle timeout that's in effect, which the workspace's idle timeout limit may cap.
func idleDefaultText(w *model.Workspace) string {
	seconds := model.CapTime(w.DefaultIdleTimeout, w.Limits.IdleTimeout)
	if seconds == 0 {
		return "never"
	}

	text := words.Seconds(seconds)
	if seconds != w.DefaultIdleTimeout {
		text += " (capped by the limit)"
	}
	return text
}

// slugText returns a workspace's slug (its short, unique name), with a note if a cluster admin hasn't confirmed it.
func slugText(w *model.Workspace) string {
	if w.SlugUnconfirmed {
		return w.Slug + " (can't be used in SSO tokens or share settings until a cluster admin confirms it)"
	}
	return w.Slug
}

// retentionText says how long a workspace keeps finished jobs.
func retentionText(w *model.Workspace) string {
	period := fmt.Sprintf("%d %s", w.Retention.Value, w.Retention.Unit)
	if w.KeepsJobFiles {
		return "until deleted for jobs that made files, " + period + " for other jobs and logs"
	}
	return period
}
