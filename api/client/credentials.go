package client

import (
	"context"
	"net/http"

	"berth/model"
)

// CreateKey creates an API key. Its secret is returned only this once.
func (c *Client) CreateKey(ctx context.Context, key model.CreateKeyRequest) (*model.IssuedKey, error) {
	return requestObject[model.IssuedKey](ctx, c, request{method: http.MethodPost, path: "/keys", body: key})
}

// RotateKey replaces the secret of an API key.
func (c *Client) RotateKey(ctx context.Context, id string) (*model.IssuedKey, error) {
	return requestObject[model.IssuedKey](ctx, c, request{method: http.MethodPost, path: path("keys", id, "rotate")})
}

// CreateLoginCode creates a one-time code that signs a browser in with the caller's permissions.
func (c *Client) CreateLoginCode(ctx context.Context) (*model.LoginCode, error) {
	return requestObject[model.LoginCode](ctx, c, request{
		method:   http.MethodPost,
		path:     "/login-codes",
		harmless: true,
	})
}

// Identity returns who the client is logged in as, and their role in each workspace.
func (c *Client) Identity(ctx context.Context) (*model.Identity, error) {
	return requestObject[model.Identity](ctx, c, request{method: http.MethodGet, path: "/me"})
}
