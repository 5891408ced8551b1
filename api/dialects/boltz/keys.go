package boltz

import (
	"context"
	"strings"
	"time"

	"berth/api"
	"berth/api/native"
	"berth/model"
	"berth/state"
)

// Key is an API key in responses. Every response contains all fields.
type Key struct {
	ID         string     `json:"id"`
	Name       string     `json:"name"`
	Type       string     `json:"key_type" enum:"admin,workspace"`
	Workspace  *string    `json:"workspace_id" doc:"workspace ID; null if the key covers all workspaces"`
	Prefix     string     `json:"key_prefix" doc:"first characters of the key"`
	AllowedIPs []string   `json:"allowed_ips" doc:"IP addresses allowed to use the key; empty allows all"`
	LiveMode   bool       `json:"livemode" doc:"false for read-only keys"`
	IsActive   bool       `json:"is_active"`
	CreatedAt  time.Time  `json:"created_at"`
	ExpiresAt  *time.Time `json:"expires_at" doc:"expiration time; null if the key never expires"`
	LastUsedAt *time.Time `json:"last_used_at" doc:"when the key was last used, accurate to 10 minutes"`
}

// IssuedKey is a new API key together with its secret.
type IssuedKey struct {
	Secret  string `json:"key"`
	Details *Key   `json:"key_details"`
}

type createKeyInput struct {
	Body struct {
		Name       string   `json:"name" required:"true" minLength:"1"`
		Workspace  string   `json:"workspace_id,omitempty" doc:"workspace ID (default: the default workspace)"`
		AllowedIPs []string `json:"allowed_ips,omitempty" doc:"IP addresses allowed to use the key (default: all)"`
		Days       *int64   `json:"expires_in_days,omitempty" minimum:"1" maximum:"3650" doc:"days until the key expires (default: never)"`
		Mode       string   `json:"mode,omitempty" enum:"live,test" doc:"key mode; test keys are read-only"`
	}
}

type listKeysInput struct {
	Cursor
	Workspace string `query:"workspace_id" doc:"filter by workspace ID"`
}

// isBoltzKey reports whether k is one of the two kinds that exist in Boltz's API: a workspace key or an admin key.
func isBoltzKey(k *model.Key) bool {
	return k.Kind == model.KeyWorkspace || k.Kind == model.KeyAdmin
}

func keyOf(v *api.View, k *model.Key) *Key {
	const prefixLength = 12
	return &Key{
		ID:         k.ID,
		Name:       k.Name,
		Type:       string(k.Kind),
		Workspace:  api.NilIfZero(k.Workspace),
		Prefix:     model.FormatKey(k.ID, "")[:prefixLength], // formatted without the secret
		AllowedIPs: append([]string{}, k.AllowedIPs...),      // never nil, which JSON would show as null
		LiveMode:   !k.ReadOnly,
		IsActive:   k.Status(v.Now()) == "valid",
		CreatedAt:  k.CreatedAt,
		ExpiresAt:  api.NilIfZero(k.ExpiresAt),
		LastUsedAt: api.NilIfZero(k.LastUsedAt),
	}
}

// createKey creates a service key, which isn't tied to a user, because Boltz's keys belong to a workspace.
func createKey(ctx context.Context, v *api.View, in *createKeyInput) (*api.Response[*IssuedKey], error) {
	b := &in.Body
	request := &model.CreateKeyRequest{
		Kind:       model.KeyWorkspace,
		Service:    true,
		Name:       b.Name,
		Workspace:  b.Workspace,
		AllowedIPs: b.AllowedIPs,
		ReadOnly:   b.Mode == "test",
	}
	if b.Days != nil {
		const secondsPerDay = 24 * 60 * 60
		request.TTLSeconds = *b.Days * secondsPerDay
	}

	k, err := native.CreateKey(ctx, v, request)
	if err != nil {
		return nil, err
	}
	return &api.Response[*IssuedKey]{Body: &IssuedKey{Secret: k.Secret, Details: keyOf(v, &k.Key)}}, nil
}

func listKeys(_ context.Context, v *api.View, in *listKeysInput) (*pageResponse[*Key], error) {
	workspace := ""
	if in.Workspace != "" {
		w, err := v.FindWorkspace(in.Workspace)
		if err != nil {
			return nil, err
		}
		workspace = w.ID
	}

	keys := api.Filter(native.VisibleKeys(v), func(k *model.Key) bool {
		return isBoltzKey(k) && (workspace == "" || k.Workspace == workspace)
	})

	cursor := Cursor{Limit: in.Limit, After: strings.ToLower(in.After), Before: strings.ToLower(in.Before)}
	idOf := func(k *model.Key) string { return k.ID }
	show := func(k *model.Key) *Key { return keyOf(v, k) }
	return newPage(keys, &cursor, idOf, show), nil
}

func revokeKey(ctx context.Context, v *api.View, in *api.Target) (*api.Response[*Key], error) {
	// Hide the keys that this API can't show. An unknown ID is left for the RevokeKey command to reject.
	id := strings.ToLower(in.ID)
	k := v.Key(id)
	if k != nil && (!isBoltzKey(k) || !v.IsInScope(k.Workspace)) {
		return nil, model.Errorf(model.CodeNotFound, "API key %.40q not found among workspace and admin keys", id)
	}

	if _, err := v.Propose(ctx, &state.RevokeKey{ID: id}); err != nil {
		return nil, err
	}
	return &api.Response[*Key]{Body: keyOf(v, v.Key(id))}, nil
}
