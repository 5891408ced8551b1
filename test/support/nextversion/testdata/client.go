package client

import (
	"context"
	"net/http"
)

// Greet calls a route that exists only in the next version of the tests of upgrades.
func (c *Client) Greet(ctx context.Context, text string) error {
	return c.do(ctx, request{method: http.MethodPost, path: path("cluster", "greetings"), body: map[string]string{"text": text}})
}
