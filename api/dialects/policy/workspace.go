package policy

import (
	"context"
	"encoding/json"
	"math"

	"berth/api"
	"berth/api/native"
	"berth/model"
	"berth/state"
)

// answer is the response with a workspace and its limits.
type answer struct {
	Body struct {
		ID                string              `json:"id"`
		Name              string              `json:"name" doc:"workspace name, or its slug if it has no name"`
		Slug              string              `json:"slug"`
		KillSwitch        bool                `json:"kill_switch"`
		DailyBudget       model.Optional[usd] `json:"daily_budget_usd" doc:"daily budget; null if unlimited"`
		UserDailyBudget   model.Optional[usd] `json:"user_daily_budget_usd" doc:"daily budget per user; null if unlimited"`
		MaxConcurrentRuns int64               `json:"max_concurrent_runs" doc:"concurrent run limit; 2147483647 if unlimited"`
	}
}

func getWorkspace(_ context.Context, _ *api.View, w *model.Workspace, _ *api.WorkspaceChoice) (*answer, error) {
	out := &answer{}
	b := &out.Body
	b.ID = w.ID
	b.Slug = w.Slug
	b.KillSwitch = w.KillSwitch
	b.DailyBudget.Value = (*usd)(w.Limits.DailyBudget)
	b.UserDailyBudget.Value = (*usd)(w.Limits.UserDailyBudget)

	b.Name = w.Slug
	if w.Name != nil {
		b.Name = *w.Name
	}

	b.MaxConcurrentRuns = math.MaxInt32 // stands for unlimited
	if limit := w.Limits.MaxConcurrentRuns; limit != nil {
		b.MaxConcurrentRuns = *limit
	}
	return out, nil
}

type updatePolicyInput struct {
	api.WorkspaceChoice
	Body struct {
		Name              *string                     `json:"name,omitempty" doc:"workspace name; null leaves it unchanged"`
		DailyBudget       model.Optional[json.Number] `json:"daily_budget_usd,omitzero" minimum:"0" doc:"daily budget, rounded to six decimal places; null for unlimited"`
		UserDailyBudget   model.Optional[json.Number] `json:"user_daily_budget_usd,omitzero" minimum:"0" doc:"daily budget per user, rounded to six decimal places; null for unlimited"`
		MaxConcurrentRuns *int64                      `json:"max_concurrent_runs,omitempty" minimum:"1" maximum:"2147483647" doc:"concurrent run limit; null leaves it unchanged"`
	}
}

func updateWorkspace(ctx context.Context, v *api.View, w *model.Workspace, in *updatePolicyInput) (*answer, error) {
	b := &in.Body
	daily, err := microUSD("daily_budget_usd", b.DailyBudget.Value)
	if err != nil {
		return nil, err
	}

	userDaily, err := microUSD("user_daily_budget_usd", b.UserDailyBudget.Value)
	if err != nil {
		return nil, err
	}

	// A limit changes only if Set is true. A nil Value then removes the limit.
	return changeWorkspace(ctx, v, &state.UpdateWorkspace{
		ID:   w.ID,
		Name: b.Name,
		Limits: model.LimitChanges{
			DailyBudget:       model.Optional[int64]{Set: b.DailyBudget.Set, Value: daily},
			UserDailyBudget:   model.Optional[int64]{Set: b.UserDailyBudget.Set, Value: userDaily},
			MaxConcurrentRuns: model.Optional[int64]{Set: b.MaxConcurrentRuns != nil, Value: b.MaxConcurrentRuns},
		},
	})
}

// KillSwitchChange turns the workspace's kill switch on or off. While it's on, all runs are stopped and none can start.
type KillSwitchChange struct {
	Active bool `json:"active" required:"true"`
}

type setKillSwitchInput struct {
	api.WorkspaceChoice
	Body KillSwitchChange
}

func setKillSwitch(ctx context.Context, v *api.View, w *model.Workspace, in *setKillSwitchInput) (*answer, error) {
	return changeWorkspace(ctx, v, &state.UpdateWorkspace{ID: w.ID, KillSwitch: &in.Body.Active})
}

func changeWorkspace(ctx context.Context, v *api.View, cmd state.Command) (*answer, error) {
	w, err := native.ChangeWorkspace(ctx, v, cmd)
	if err != nil {
		return nil, err
	}
	return getWorkspace(ctx, v, w, nil)
}
