package policy

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"github.com/google/uuid"

	"berth/api"
	"berth/model"
	"berth/state"
)

// modelPrice is a language model's price per token.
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

func newModelPrice(p *model.ModelPrice, active bool) modelPrice {
	id := uuid.NewSHA1(uuid.Nil, []byte("model "+p.Model)) // berth's prices have no IDs, so derive one from the name
	return modelPrice{
		ID:     id.String(),
		Model:  p.Model,
		Input:  usdPerToken(p.Input),
		Output: usdPerToken(p.Output),
		Active: active,
	}
}

func listPrices(_ context.Context, v *api.View, _ *struct{}) (*api.Response[[]modelPrice], error) {
	const active = true // an inactive price is removed, so every stored price is active
	prices := []modelPrice{}
	for _, p := range v.ModelPrices() {
		prices = append(prices, newModelPrice(&p, active))
	}
	return &api.Response[[]modelPrice]{Body: prices}, nil
}

// joinModelName makes an operation build its model parameter from {provider}/{name...}, so that a name such as
// meta-llama/Llama-3.1-8B needs no escaping. OpenAPI can't describe such a path, so the operation is hidden.
func joinModelName(op *huma.Operation) {
	op.Hidden = true
	op.Middlewares = append(op.Middlewares, func(ctx huma.Context, next func(huma.Context)) {
		r, _ := humago.Unwrap(ctx)
		r.SetPathValue("model", r.PathValue("provider")+"/"+r.PathValue("name"))
		next(ctx)
	})
}

func setPrice(ctx context.Context, v *api.View, in *setPriceInput) (*api.Response[modelPrice], error) {
	// A stray slash in the URL would set the price for a different name, leaving the intended model free of charge.
	if strings.HasSuffix(in.Model, "/") {
		return nil, model.InvalidField("model", "%q must not end with a slash", in.Model)
	}

	input, err := parseTokenPrice("input_cost_per_token", in.Body.Input)
	if err != nil {
		return nil, err
	}
	output, err := parseTokenPrice("output_cost_per_token", in.Body.Output)
	if err != nil {
		return nil, err
	}
	p := &model.ModelPrice{Model: in.Model, Input: input, Output: output}

	// Deactivating a price removes it. It's not an error if there was none.
	if active := in.Body.Active; active != nil && !*active {
		_, err := v.Propose(ctx, &state.RemoveModelPrice{Model: p.Model})
		if err != nil && model.CodeOf(err) != model.CodeNotFound {
			return nil, err
		}
		return &api.Response[modelPrice]{Body: newModelPrice(p, false)}, nil
	}

	if _, err := v.Propose(ctx, &state.SetModelPrice{Model: p.Model, Input: p.Input, Output: p.Output}); err != nil {
		return nil, err
	}
	return &api.Response[modelPrice]{Body: newModelPrice(p, true)}, nil
}

// parseTokenPrice converts a price in USD per token to micro-USD per million tokens.
func parseTokenPrice(field string, price json.Number) (int64, error) {
	scaled, ok := scale(price, tokenPriceDecimals, model.MaxTokenPrice)
	if !ok {
		return 0, model.InvalidField(field, "%.40s exceeds the maximum token price of %s USD",
			price, formatScaled(model.MaxTokenPrice, tokenPriceDecimals))
	}
	return scaled, nil
}
