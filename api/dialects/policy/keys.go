package policy

import (
	"context"
	"time"

	"berth/api"
	"berth/api/native"
	"berth/model"
)

type apiKey struct {
	ID        string    `json:"id"`
	Prefix    string    `json:"prefix" doc:"key prefix (PREFIX in berth_PREFIX_…)"`
	Secret    *string   `json:"key" doc:"full API key; only returned when it's created"`
	Label     *string   `json:"label"`
	Active    bool      `json:"is_active"`
	CreatedAt time.Time `json:"created_at"`
}

// newAPIKey returns the response that describes k. secret is nil unless the key has just been regenerated.
func newAPIKey(k *model.Key, secret *string) *api.Response[apiKey] {
	return &api.Response[apiKey]{
		Body: apiKey{
			ID:        k.ID,
			Prefix:    k.ID,
			Secret:    secret,
			Label:     api.NilIfZero(k.Name),
			Active:    true,
			CreatedAt: k.CreatedAt,
		},
	}
}

func getKey(_ context.Context, v *api.View, _ *struct{}) (*api.Response[apiKey], error) {
	k, err := native.CallerKey(v)
	if err != nil {
		return nil, err
	}
	return newAPIKey(k, nil), nil
}

func regenerateKey(ctx context.Context, v *api.View, _ *struct{}) (*api.Response[apiKey], error) {
	k, err := native.RotateCallerKey(ctx, v)
	if err != nil {
		return nil, err
	}
	return newAPIKey(&k.Key, &k.Secret), nil
}
