package client

import (
	"context"
	"net/http"

	"berth/model"
)

// CreateKey makes an API key. Only this response contains the secret.
func (c *Client) CreateKey(ctx context.Context, key model.CreateKeyRequest) (*model.IssuedKey, error) {
	return requestObject[model.IssuedKey](ctx, c, request{method: http.MethodPost, path: "/keys", body: key})
}

// RotateKey replaces the secret of an API key.
func (c *Client) RotateKey(ctx context.Context, id string) (*model.IssuedKey, error) {
	return requestObject[model.IssuedKey](ctx, c, request{method: http.MethodPost, path: path("keys", id, "rotate")})
}

// CreateLoginCode makes a one-time code, which signs a browser in with the caller's rights.
func (c *Client) CreateLoginCode(ctx context.Context) (*model.LoginCode, error) {
	return requestObject[model.LoginCode](ctx, c, request{
		method:   http.MethodPost,
		path:     "/login-codes",
		harmless: true,
	})
}

// Identity returns as whom the client is logged in, and the role in each workspace.
func (c *Client) Identity(ctx context.Context) (*model.Identity, error) {
	return requestObject[model.Identity](ctx, c, request{method: http.MethodGet, path: "/me"})
}
