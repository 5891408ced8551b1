package native

import (
	"cmp"
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/scheduler/queue"
)

// DateRange selects a workspace and a range of UTC days.
type DateRange struct {
	api.Scope
	Since string `query:"since" doc:"first day to include (UTC), e.g. 2026-01-31"`
	Until string `query:"until" doc:"last day to include (UTC)"`
}

type usageInput struct {
	DateRange
	api.ReadOptions
	By []string `query:"by" enum:"workspace,user,project,day,hour,gpu_type,model" doc:"fields to group by; omit for a single total. Hourly totals exclude old runs whose records have been deleted"`
}

type scopeInput struct {
	api.Scope
	api.ReadOptions
}

func registerUsage(r *api.Router) {
	api.AddObject(r, "GET /workspaces/{id}/usage", "get-workspace-usage",
		"Get a workspace's usage against its limits", api.WithTarget(getWorkspaceUsage))
	api.AddObject(r, "GET /usage", "get-usage",
		"Get total costs for one or all workspaces, including active runs so far", getUsage)
	api.AddObject(r, "GET /spending", "get-spending",
		"Get today's and this month's spend, with forecasts and budgets", getSpending)
	api.AddObject(r, "GET /usage/fair", "get-fair-share",
		"Get fair share scores and who is next in the queue", getFairShare)
}

func getWorkspaceUsage(
	_ context.Context, v *api.View, w *model.Workspace, _ *workspaceInput,
) (*model.WorkspaceUsage, error) {
	return v.LiveCosts().WorkspaceUsage(w.ID), nil
}

func getUsage(_ context.Context, v *api.View, in *usageInput) (*model.UsageReport, error) {
	q, err := usageQuery(v, &in.DateRange)
	if err != nil {
		return nil, err
	}

	report := &model.UsageReport{
		By:    []string{},
		Items: []model.UsageRow{},
		Since: api.NilIfZero(q.Since),
		Until: api.NilIfZero(q.Until),
	}

	for _, by := range in.By {
		if slices.Contains(report.By, by) {
			return nil, model.InvalidField("by", "%s is listed twice", by)
		}
		report.By = append(report.By, by)
	}

	// A caller with a run token is a process in a container, and only sees its own user's costs.
	if v.Caller.Run != "" {
		q.User = v.Caller.User
	}
	report.Workspace = q.Workspace
	report.User = q.User

	// Query once without grouping for the total, and then again for the rows.
	if total := v.LiveCosts().Usage(q); len(total) > 0 {
		report.Total = total[0]
	}
	q.By = report.By
	report.Items = append(report.Items, v.LiveCosts().Usage(q)...)

	report.WorkspaceName = v.WorkspaceNameInUsage(report.Workspace)
	for i := range report.Items {
		row := &report.Items[i]
		row.WorkspaceName = v.WorkspaceNameInUsage(row.Workspace)
		row.ProjectName = v.ProjectNameInUsage(row.Project)
	}
	return report, nil
}

// getFairShare returns the order of users in the queue. It covers the same workspaces as getUsage.
func getFairShare(_ context.Context, v *api.View, in *scopeInput) (*model.FairShare, error) {
	q, err := usageQuery(v, &DateRange{Scope: in.Scope})
	if err != nil {
		return nil, err
	}
	return queue.Report(v.View, v.Now(), q.HasWorkspace), nil
}

// getSpending returns spending totals and forecasts. It covers the same workspaces as getUsage.
func getSpending(ctx context.Context, v *api.View, in *scopeInput) (*model.Spending, error) {
	q, err := usageQuery(v, &DateRange{Scope: in.Scope})
	if err != nil {
		return nil, err
	}

	// The forecast includes what queued runs will cost. If no prices are set, they cost nothing, so skip the queue.
	var waiting []*model.QueueEntry
	if len(v.Prices()) > 0 {
		release, err := acquirePlanner(ctx, v) // limits concurrent queue forecasts
		if err != nil {
			return nil, err
		}

		// The forecast includes runs that the caller can't see, because they count toward the cluster's budgets. That's
		// safe because the response doesn't name any run.
		describe := func(run *model.Run) (name, owner string) { return run.ID, run.User }
		waiting = model.QueueEntries(v.ForecastQueue(describe))
		release()
	}

	workspaces := slices.Collect(v.Workspaces(""))
	workspaces = slices.DeleteFunc(workspaces, func(w *model.Workspace) bool { return !q.HasWorkspace(w.ID) })
	return v.LiveCosts().Spending(workspaces, v.Caller.User, waiting), nil
}

// usageQuery returns the query for the cost ledger that a request asks for. If the request names no workspace, the
// query covers all workspaces for a cluster admin, and the caller's own workspace for anyone else. The workspace "*"
// selects every workspace that the caller can see.
func usageQuery(v *api.View, in *DateRange) (q model.UsageQuery, err error) {
	q.Since, err = parseDay("since", in.Since)
	if err != nil {
		return q, err
	}
	q.Until, err = parseDay("until", in.Until)
	if err != nil {
		return q, err
	}
	if q.Since != 0 && q.Until != 0 && q.Until < q.Since {
		return q, model.InvalidField("until", "%s is before the start date (%s)", q.Until, q.Since)
	}

	ref := in.Ref() // the workspace that the request names: an ID, a slug, "*" or ""
	scopedByURL := v.Chosen != ""

	// Cluster admins can also query deleted workspaces, unless the URL limits the request to one workspace.
	if v.IsClusterAdmin() && !scopedByURL {
		if ref == "" || ref == "*" {
			return q, nil // a query without a filter covers all workspaces
		}
		w := cmp.Or(v.Workspace(ref), v.WorkspaceBySlug(ref), deletedWorkspace(v, ref))
		if w != nil {
			q.Workspace = w.ID
			return q, nil
		}
		// Nothing matched, so go on to the ordinary lookup, which can explain what went wrong.
	}

	if ref == "*" {
		visible := map[string]bool{}
		for w := range v.VisibleWorkspaces() {
			visible[w.ID] = true
		}
		q.Includes = func(workspace string) bool { return visible[workspace] }
		return q, nil
	}

	w, err := v.FindWorkspace(ref) // an empty ref means the caller's own workspace
	if err != nil {
		return q, err
	}

	q.Workspace = w.ID
	return q, nil
}

// deletedWorkspace returns the newest deleted workspace with the given slug, or nil if there is none. Ledger entries
// outlive their workspace.
func deletedWorkspace(v *api.View, slug string) (latest *model.Workspace) {
	for w := range v.Workspaces("") {
		if w.Slug == slug && !w.DeletedAt.IsZero() {
			latest = w
		}
	}
	return latest
}

// parseDay parses an optional date. It returns 0 if text is empty.
func parseDay(field, text string) (model.Day, error) {
	if text == "" {
		return 0, nil
	}
	return model.ParseDay(field, text)
}
