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

// Money is an amount in thousandths of a USD. The state counts in millionths; amounts
// are rounded up.
type Money struct {
	Amount   int64  `json:"amount" required:"true" minimum:"0" maximum:"9007199254740991"`
	Currency string `json:"currency" required:"true" enum:"MILLI_USD"`
}

const (
	microPerMilli = 1000
	// noLimit is the smallest amount that means "no limit". Boltz's clients send 2^53-1 to remove a limit.
	noLimit = 1 << 52
)

func milliUSD(micro int64) Money {
	return Money{Amount: (micro + microPerMilli - 1) / microPerMilli, Currency: "MILLI_USD"}
}

// Limit is the maximum spending of a workspace.
type Limit struct {
	Type  string `json:"type" required:"true" enum:"lifetime"`
	Limit Money  `json:"limit" required:"true" doc:"4503599627370496 or more: no limit"`
}

// change converts the limit for the state. path is the path of the limit in the request
// body, for errors.
func (l *Limit) change(path string) (change model.LimitChanges, err error) {
	amount := l.Limit.Amount
	if amount >= noLimit {
		change.SpendingLimit.Set = true
		return change, nil
	}
	if amount > model.MaxMoney/microPerMilli {
		return change, model.InvalidField(path+"limit.amount", "%d is above %d, the most that is counted; %d or more means no limit",
			amount, model.MaxMoney/microPerMilli, int64(noLimit))
	}
	change.SpendingLimit = model.Some(amount * microPerMilli)
	return change, nil
}

// Spending is a limit and the amount that counts towards the limit.
type Spending struct {
	Type    string `json:"type" enum:"lifetime"`
	Limit   Money  `json:"limit"`
	Accrued Money  `json:"accrued_usage" doc:"spent since the limit was set"`
}

type spendingResponse = api.Response[model.Optional[Spending]]

type setLimitInput struct {
	api.WorkspaceTarget
	Body Limit
}

func getLimit(_ context.Context, v *api.View, w *model.Workspace, _ *api.WorkspaceTarget) (*spendingResponse, error) {
	r := &spendingResponse{}
	if s := v.Money(v.At()).WithSpending(w).Limits.Spending; s != nil {
		r.Body.Value = &Spending{"lifetime", milliUSD(s.Amount), milliUSD(s.Accrued)}
	}
	return r, nil
}

func setLimit(ctx context.Context, v *api.View, w *model.Workspace, in *setLimitInput) (*spendingResponse, error) {
	limit, err := in.Body.change("")
	if err != nil {
		return nil, err
	}
	if w, err = native.ChangeWorkspace(ctx, v, &state.UpdateWorkspace{ID: w.ID, Limits: limit}); err != nil {
		return nil, err
	}
	return getLimit(ctx, v, w, nil)
}

// nullable describes an object that may be null. A plain reference to the object's schema can't
// say so.
type nullable[T any] struct{}

// Schema implements huma.SchemaProvider.
func (nullable[T]) Schema(r huma.Registry) *huma.Schema {
	s := *huma.SchemaFromType(r, reflect.TypeFor[T]())
	s.Nullable = true
	return &s
}
