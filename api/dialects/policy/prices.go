package policy

import (
	"context"
	"encoding/json"

	"github.com/google/uuid"

	"berth/api"
	"berth/model"
	"berth/state"
)

// modelPrice is the price of the tokens of a language model.
type modelPrice struct {
	ID     string      `json:"id"`
	Model  string      `json:"model"`
	Input  usdPerToken `json:"input_cost_per_token"`
	Output usdPerToken `json:"output_cost_per_token"`
	Active bool        `json:"is_active"`
}

type setPriceInput struct {
	Model string `path:"model" maxLength:"255"`
	Body  struct {
		Input  json.Number `json:"input_cost_per_token" required:"true" minimum:"0"`
		Output json.Number `json:"output_cost_per_token" required:"true" minimum:"0"`
		Active *bool       `json:"is_active,omitempty" doc:"set to false to remove the price (default: true)"`
	}
}

func newModelPrice(p *model.ModelPrice, isActive bool) modelPrice {
	id := uuid.NewSHA1(uuid.Nil, []byte("model "+p.Model)) // the state identifies prices by the model
	return modelPrice{ID: id.String(), Model: p.Model, Input: usdPerToken(p.Input), Output: usdPerToken(p.Output), Active: isActive}
}

func listPrices(_ context.Context, v *api.View, _ *struct{}) (*api.Response[[]modelPrice], error) {
	all := []modelPrice{}
	for _, p := range v.ModelPrices() {
		all = append(all, newModelPrice(&p, true))
	}
	return &api.Response[[]modelPrice]{Body: all}, nil
}

func setPrice(ctx context.Context, v *api.View, in *setPriceInput) (*api.Response[modelPrice], error) {
	p := &model.ModelPrice{Model: in.Model}
	for field, amount := range map[string]struct {
		sent json.Number
		to   *int64
	}{"input_cost_per_token": {in.Body.Input, &p.Input}, "output_cost_per_token": {in.Body.Output, &p.Output}} {
		scaled, ok := scale(amount.sent, tokenPriceDecimals, model.MaxTokenPrice)
		if !ok {
			return nil, model.InvalidField(field, "%.40s exceeds the maximum token price of %s USD",
				amount.sent, formatScaled(model.MaxTokenPrice, tokenPriceDecimals))
		}
		*amount.to = scaled
	}
	if isActive := in.Body.Active; isActive != nil && !*isActive {
		if _, err := v.Propose(ctx, &state.RemoveModelPrice{Model: p.Model}); err != nil && model.CodeOf(err) != model.CodeNotFound {
			return nil, err
		}
		return &api.Response[modelPrice]{Body: newModelPrice(p, false)}, nil
	}
	if _, err := v.Propose(ctx, &state.SetModelPrice{Model: p.Model, Input: p.Input, Output: p.Output}); err != nil {
		return nil, err
	}
	return &api.Response[modelPrice]{Body: newModelPrice(p, true)}, nil
}
