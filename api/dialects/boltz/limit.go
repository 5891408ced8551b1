package boltz

import (
	"context"
	"reflect"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/api/native"
	"berth/model"
	"berth/state"
)

// Boltz allows spending limits above the largest amount that berth tracks (model.MaxMoney). Such a limit becomes the
// workspace's nominal limit, which berth stores and returns, but doesn't enforce.

// Money is an amount in thousandths of a US dollar. berth counts in millionths, so amounts are rounded up.
type Money struct {
	Amount   int64  `json:"amount" required:"true" minimum:"0" maximum:"9007199254740991"`
	Currency string `json:"currency" required:"true" enum:"MILLI_USD"`
}

const (
	currency      = "MILLI_USD"
	microPerMilli = 1000

	// unlimited is the amount that means "track the spending, but never block it". Boltz treats any amount above
	// unlimited/2 as unlimited.
	unlimited = 1<<53 - 1
)

// milliUSD converts millionths of a dollar to Money, rounding up.
func milliUSD(micro int64) Money {
	return Money{Amount: (micro + microPerMilli - 1) / microPerMilli, Currency: currency}
}

// Limit is the most that a workspace can spend. The only type is "lifetime", which never resets.
type Limit struct {
	Type  string `json:"type" required:"true" enum:"lifetime"`
	Limit Money  `json:"limit" required:"true" doc:"spending limit; amounts above 9007199254740 are treated as unlimited, and amounts of 2^52 or more are returned as 2^53-1"`
}

// command returns the state change that applies the limit to a workspace.
func (l *Limit) command(workspaceID string) *state.UpdateWorkspace {
	c := &state.UpdateWorkspace{ID: workspaceID}
	c.Limits.SpendingLimit.Set = true // Set without a value removes the enforced limit, unless one is given below

	amount := l.Limit.Amount
	switch {
	case amount > unlimited/2:
		c.NominalLimit = unlimited
	case amount > model.MaxMoney/microPerMilli:
		c.NominalLimit = amount
	default:
		c.Limits.SpendingLimit = model.Some(amount * microPerMilli)
	}
	return c
}

// Spending is a limit and the amount spent toward it.
type Spending struct {
	Type    string `json:"type" enum:"lifetime"`
	Limit   Money  `json:"limit"`
	Accrued Money  `json:"accrued_usage" doc:"amount spent since the limit was set"`
}

type spendingResponse = api.Response[model.Optional[Spending]]

type setLimitInput struct {
	api.WorkspaceTarget
	Body Limit
}

// getLimit returns the enforced limit if there is one, or else the nominal limit. With neither, the body is null.
func getLimit(_ context.Context, v *api.View, w *model.Workspace, _ *api.WorkspaceTarget) (*spendingResponse, error) {
	r := &spendingResponse{}
	if s := v.WithSpending(w).Limits.Spending; s != nil {
		r.Body.Value = &Spending{Type: "lifetime", Limit: milliUSD(s.Amount), Accrued: milliUSD(s.Accrued)}
	} else if nominal := w.NominalLimit; nominal != nil {
		spent := v.LiveCosts().Account(w.ID).Spent - nominal.SpentBefore
		r.Body.Value = &Spending{
			Type:    "lifetime",
			Limit:   Money{Amount: nominal.MilliUSD, Currency: currency},
			Accrued: milliUSD(spent),
		}
	}
	return r, nil
}

func setLimit(ctx context.Context, v *api.View, w *model.Workspace, in *setLimitInput) (*spendingResponse, error) {
	w, err := native.ChangeWorkspace(ctx, v, in.Body.command(w.ID))
	if err != nil {
		return nil, err
	}
	return getLimit(ctx, v, w, nil)
}

// nullable provides the schema of a T that can be null, which a plain reference to T's schema can't express.
type nullable[T any] struct{}

// Schema implements huma.SchemaProvider.
func (nullable[T]) Schema(r huma.Registry) *huma.Schema {
	s := *huma.SchemaFromType(r, reflect.TypeFor[T]())
	s.Nullable = true
	return &s
}
