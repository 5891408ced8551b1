package server

import (
	"context"

	"berth/api"
	"berth/model"
	"berth/state"
)

// greetInput is the request of a route that exists only in the next version of the tests of upgrades.
type greetInput struct {
	Body struct {
		Text string `json:"text"`
	}
}

func registerGreet(r *api.Router) {
	api.AddObject(r, "POST /cluster/greetings", "greet", "Store a greeting", func(ctx context.Context, v *api.View, in *greetInput) (*model.Cluster, error) {
		_, err := v.Propose(ctx, &state.Greet{Text: in.Body.Text})
		return v.Cluster(), err
	})
}
