package client

import (
	"context"
	"iter"
	"net/http"
	"strings"

	"berth/model"
)

// WorkspaceUsage returns how much a workspace has used of each limit.
func (c *Client) WorkspaceUsage(ctx context.Context, ref string) (*model.WorkspaceUsage, error) {
	return requestObject[model.WorkspaceUsage](ctx, c, request{
		method: http.MethodGet,
		path:   path("workspaces", ref, "usage"),
	})
}

// UsageQuery selects and groups ledger entries (records of cost). The zero value gives a single sum.
type UsageQuery struct {
	// Workspace is an ID or slug, and defaults to Options.Workspace. If both are empty, cluster admins get all
	// workspaces, and everyone else gets the default workspace.
	Workspace string

	// Since and Until are the first and last UTC dates to include, such as 2026-01-31. Both are optional.
	Since, Until string

	// By lists the dimensions to group by, from model.UsageDimensions.
	By []string
}

func (q UsageQuery) params() params {
	return params{"workspace": q.Workspace, "since": q.Since, "until": q.Until, "by": strings.Join(q.By, ",")}
}

// Usage returns sums of ledger entries.
func (c *Client) Usage(ctx context.Context, q UsageQuery) (*model.UsageReport, error) {
	return requestObject[model.UsageReport](ctx, c, request{method: http.MethodGet, path: "/usage", query: q.params()})
}

// FairShare returns the order of the users in the queue, with their scores. The report covers the same workspaces as
// Usage with an empty query.
func (c *Client) FairShare(ctx context.Context) (*model.FairShare, error) {
	return requestObject[model.FairShare](ctx, c, request{method: http.MethodGet, path: "/usage/fair"})
}

// Spending returns today's and this month's costs, with forecasts. It covers the same workspaces as Usage with an
// empty query.
func (c *Client) Spending(ctx context.Context) (*model.Spending, error) {
	return requestObject[model.Spending](ctx, c, request{method: http.MethodGet, path: "/spending"})
}

// Ledger yields the ledger entries as of a single point in time. It ignores q.By, and stops after the first error.
// An interrupted response counts as an error.
func (c *Client) Ledger(ctx context.Context, q UsageQuery) iter.Seq2[model.LedgerEntry, error] {
	q.By = nil
	return func(yield func(model.LedgerEntry, error) bool) {
		r := request{method: http.MethodGet, path: "/ledger", query: q.params()}
		err := requestLines(ctx, c, r, func(e model.LedgerEntry) bool { return yield(e, nil) })
		if err != nil {
			yield(model.LedgerEntry{}, err)
		}
	}
}

// Prices returns the price book, which lists the prices that the cluster charges for resources.
func (c *Client) Prices(ctx context.Context) (*model.PriceBook, error) {
	return requestObject[model.PriceBook](ctx, c, request{method: http.MethodGet, path: "/prices"})
}

// SetPrice sets the hourly price of a resource. The node can be given by name, but the result contains its ID.
func (c *Client) SetPrice(ctx context.Context, p model.Price) (*model.Price, error) {
	return requestObject[model.Price](ctx, c, request{method: http.MethodPut, path: "/prices", body: p})
}

// RemovePrice removes the price with p's resource, GPU type and node from the price book. p's amount is ignored.
func (c *Client) RemovePrice(ctx context.Context, p model.Price) error {
	return c.do(ctx, request{
		method: http.MethodDelete,
		path:   "/prices",
		query:  params{"resource": p.Resource, "gpu_type": p.GPUType, "node": p.Node},
	})
}
