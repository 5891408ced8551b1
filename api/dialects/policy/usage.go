package policy

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"berth/api"
	"berth/model"
)

// usageAnswer is the response to getUsage.
type usageAnswer struct {
	Body struct {
		Today     sum        `json:"today" doc:"spend since midnight UTC"`
		Week      sum        `json:"last_7_days" doc:"spend for today and the previous 6 days"`
		Month     sum        `json:"last_30_days" doc:"spend for today and the previous 29 days"`
		ByModel   []modelSum `json:"by_model" doc:"usage by model or tool over the last 30 days, sorted by name"`
		ByUser    []userSum  `json:"by_user" doc:"usage by user over the last 30 days"`
		Runs      int64      `json:"monthly_run_count" doc:"number of runs this calendar month (UTC)"`
		RunsLimit *int64     `json:"monthly_run_limit" doc:"monthly run limit; null if unlimited"`
	}
}

// sum is the total usage of one period or one user.
type sum struct {
	Total  usd   `json:"total_usd"`
	Tokens int64 `json:"total_tokens"`
	Runs   int64 `json:"run_count"`
}

type modelSum struct {
	Model            string `json:"model"`
	Total            usd    `json:"total_usd"`
	PromptTokens     int64  `json:"prompt_tokens"`
	CompletionTokens int64  `json:"completion_tokens"`
}

type userSum struct {
	User  string `json:"user_id"`
	Total usd    `json:"total_usd"`
	Runs  int64  `json:"run_count"`
}

// getUsage summarizes a workspace's usage over the last 30 days. Costs and tokens come from the ledger, berth's record
// of all charges.
func getUsage(_ context.Context, v *api.View, w *model.Workspace, _ *api.WorkspaceChoice) (*usageAnswer, error) {
	usage := v.LiveCosts().WorkspaceUsage(w.ID)
	out := &usageAnswer{}
	b := &out.Body
	b.Runs = usage.MonthlyRuns.Runs
	b.RunsLimit = usage.MonthlyRuns.Limit

	// The week and the month are the last 7 and 30 days, including today.
	today := model.DayOf(usage.At)
	weekStart := today - 6
	monthStart := today - 29

	// count adds s to the user's total, and to each period that includes day.
	users := map[string]*sum{}
	count := func(user string, day model.Day, s sum) {
		if users[user] == nil {
			users[user] = &sum{}
		}
		users[user].add(s)

		b.Month.add(s)
		if day >= weekStart {
			b.Week.add(s)
		}
		if day == today {
			b.Today.add(s)
		}
	}

	byUserAndDay := model.UsageQuery{Workspace: w.ID, Since: monthStart, By: []string{"user", "day"}}
	for _, row := range v.LiveCosts().Usage(byUserAndDay) {
		count(row.User, *row.Day, sum{Total: usd(row.Spent), Tokens: row.PromptTokens + row.CompletionTokens})
	}

	// Run counts can't come from the ledger, which counts a run once for every day that it's charged.
	for run := range v.Runs(w.ID, "") {
		// run.Month is the month whose run limit the run counts toward. It's 0 for restarts, which don't count.
		restart := run.Month == 0
		day := model.DayOf(cmp.Or(run.Times.Assigned, run.Times.Running))
		if !restart && day >= monthStart {
			count(run.User, day, sum{Runs: 1})
		}
	}

	b.ByModel = []modelSum{}
	byModel := model.UsageQuery{Workspace: w.ID, Since: monthStart, By: []string{"model"}}
	for _, row := range v.LiveCosts().Usage(byModel) {
		if row.Model == "" {
			continue
		}
		b.ByModel = append(b.ByModel, modelSum{
			Model:            row.Model,
			Total:            usd(row.Spent),
			PromptTokens:     row.PromptTokens,
			CompletionTokens: row.CompletionTokens,
		})
	}

	b.ByUser = []userSum{}
	for _, user := range slices.Sorted(maps.Keys(users)) {
		b.ByUser = append(b.ByUser, userSum{User: user, Total: users[user].Total, Runs: users[user].Runs})
	}
	return out, nil
}

func (s *sum) add(other sum) {
	s.Total += other.Total
	s.Tokens += other.Tokens
	s.Runs += other.Runs
}
