// Package policyapi is a test client for berth's policy API, which is compatible with that of Pikarc, a third-party
// product. It sends the same requests as Pikarc's SDK. An app outside the cluster asks for permission to start a run
// (one execution of the app), and then for each step of the run (one call to a language model).
package policyapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"

	"berth/model"
)

// Client sends requests to one berthd.
type Client struct {
	url  string
	key  string
	http *http.Client
}

// New returns a client for an address such as "http://127.0.0.1:7180", with an API key.
func New(url, key string) *Client {
	return &Client{url: url, key: key, http: http.DefaultClient}
}

// NewWithSocket returns a client that acts as root through a berthd's control socket.
func NewWithSocket(socket string) *Client {
	return NewWithDialer(func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	})
}

// NewWithDialer is like NewWithSocket, but calls dial to connect to the socket.
func NewWithDialer(dial func(context.Context) (net.Conn, error)) *Client {
	transport := &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}
	return &Client{url: "http://berthd", http: &http.Client{Transport: transport}}
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Response holds the fields that tests read, for every kind of response.
type Response struct {
	ID       string
	Status   string
	Decision struct {
		Outcome string
		Reason  model.Code
	}
	Detail string // the message of an error response
}

// Send sends a request. header holds alternating names and values. An error response is returned as a *model.Error,
// with CodeUnavailable if the request can be retried.
func (c *Client) Send(
	ctx context.Context, method, path string, body map[string]any, header ...string,
) (*Response, error) {
	payload, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}

	req, err := http.NewRequestWithContext(ctx, method, c.url+path, bytes.NewReader(payload))
	if err != nil {
		return nil, err
	}

	req.Header.Set("Content-Type", "application/json")
	if c.key != "" {
		req.Header.Set("Authorization", "Bearer "+c.key)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}

	res, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()

	raw, err := io.ReadAll(res.Body)
	if err != nil {
		return nil, err
	}

	var r Response
	if err := json.Unmarshal(raw, &r); err != nil {
		return nil, fmt.Errorf("%s %s: %s: %w: %s", method, path, res.Status, err, raw)
	}
	if res.StatusCode >= 300 {
		code := model.CodeInvalid
		if res.StatusCode == http.StatusServiceUnavailable {
			code = model.CodeUnavailable
		}
		return nil, model.Errorf(code, "%s %s %.200s: %s: %s", method, path, payload, res.Status, r.Detail)
	}
	return &r, nil
}

// StartRun asks for permission to start a run on behalf of user, which may be empty.
func (c *Client) StartRun(ctx context.Context, user string, header ...string) (*Response, error) {
	body := map[string]any{}
	if user != "" {
		body["user_id"] = user
	}
	return c.Send(ctx, http.MethodPost, "/v1/runs/", body, header...)
}

// EndRun reports that a run has completed.
func (c *Client) EndRun(ctx context.Context, run string, header ...string) (*Response, error) {
	return c.Send(ctx, http.MethodPost, "/v1/runs/"+run+"/end", map[string]any{"status": "COMPLETED"}, header...)
}

// StartStep asks for permission to call a language model, at an estimated cost in USD.
func (c *Client) StartStep(ctx context.Context, run string, estimate float64, header ...string) (*Response, error) {
	body := map[string]any{
		"type":               "MODEL_CALL",
		"sequence":           1,
		"model":              "gpt-4o",
		"estimated_cost_usd": estimate,
	}
	return c.Send(ctx, http.MethodPost, "/v1/runs/"+run+"/steps", body, header...)
}

// EndStep reports a step's actual cost in USD.
func (c *Client) EndStep(ctx context.Context, run, step string, cost float64, header ...string) (*Response, error) {
	return c.Send(ctx, http.MethodPatch, "/v1/runs/"+run+"/steps/"+step, map[string]any{"cost_usd": cost}, header...)
}
