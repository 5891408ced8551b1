package client

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"

	"berth/model"
)

// Collection gives access to the objects under one API path. Not every collection supports every method.
type Collection[T any] struct {
	client *Client
	parts  []string // unescaped path segments
}

func collection[T any](c *Client, parts ...string) Collection[T] {
	return Collection[T]{client: c, parts: parts}
}

// List returns a page of the objects.
func (c Collection[T]) List(ctx context.Context, o ListOptions) (*Page[T], error) {
	return requestObject[Page[T]](ctx, c.client, request{
		method: http.MethodGet,
		path:   path(c.parts...),
		query:  o.query(),
	})
}

// send sends a request to the collection's path followed by parts, and returns the object in the response.
func (c Collection[T]) send(
	ctx context.Context, method string, body any, header http.Header, parts ...string,
) (*T, error) {
	return requestObject[T](ctx, c.client, request{
		method: method,
		path:   path(c.parts...) + path(parts...),
		header: header,
		body:   body,
	})
}

// Get returns an object by its ID or name.
func (c Collection[T]) Get(ctx context.Context, ref string) (*T, error) {
	return c.send(ctx, http.MethodGet, nil, nil, ref)
}

// Create creates an object. request must be of the type that the API expects, such as model.CreateWorkspaceRequest.
func (c Collection[T]) Create(ctx context.Context, request any) (*T, error) {
	return c.send(ctx, http.MethodPost, request, nil)
}

// Put creates or replaces the object with the given name.
func (c Collection[T]) Put(ctx context.Context, name string, request any) (*T, error) {
	return c.send(ctx, http.MethodPut, request, nil, name)
}

// Keep postpones the automatic stop or deletion of an instance or a detached volume.
func (c Collection[T]) Keep(ctx context.Context, ref string, r model.KeepRequest) (*T, error) {
	r.Until = r.Until.UTC()
	return c.send(ctx, http.MethodPost, r, nil, ref, "keep")
}

// TransferOwnership makes another member of the workspace the owner of an instance or a detached volume.
func (c Collection[T]) TransferOwnership(
	ctx context.Context, ref string, r model.TransferOwnershipRequest,
) (*T, error) {
	return c.send(ctx, http.MethodPost, r, nil, ref, "transfer")
}

// Update changes an object. To guard against concurrent changes, pass the object's ModifyIndex as ifIndex: the update
// then fails with CodeVersionMismatch if the object has changed since. Pass 0 to skip that check.
func (c Collection[T]) Update(ctx context.Context, ref string, change any, ifIndex uint64) (*T, error) {
	return c.send(ctx, http.MethodPatch, change, ifMatch(ifIndex), ref)
}

// Do performs an action that takes no parameters, such as "archive", and returns the object.
func (c Collection[T]) Do(ctx context.Context, ref, action string) (*T, error) {
	return c.send(ctx, http.MethodPost, nil, nil, ref, action)
}

// DoWith performs an action that takes parameters. request must be of the type that the API expects, such as
// model.AcceptNodeRequest.
func (c Collection[T]) DoWith(ctx context.Context, ref, action string, request any) (*T, error) {
	return c.send(ctx, http.MethodPost, request, nil, ref, action)
}

// Delete removes an object.
func (c Collection[T]) Delete(ctx context.Context, ref string) error {
	return c.client.do(ctx, request{method: http.MethodDelete, path: path(c.parts...) + path(ref)})
}

// DeleteWith is like Delete, but adds query parameters.
func (c Collection[T]) DeleteWith(ctx context.Context, ref string, query map[string]any) error {
	return c.client.do(ctx, request{method: http.MethodDelete, path: path(c.parts...) + path(ref), query: query})
}

// ifMatch returns the If-Match header for a modify index, or nil for 0.
func ifMatch(index uint64) http.Header {
	if index == 0 {
		return nil
	}
	return http.Header{"If-Match": {fmt.Sprintf(`"%d"`, index)}}
}

// path escapes the given segments and joins them into a request path.
func path(parts ...string) string {
	joined := ""
	for _, p := range parts {
		joined += "/" + url.PathEscape(p)
	}
	return joined
}

// ListOptions select a page and filter the list. Each filter applies only to the lists named in its comment.
// The daemon rejects filters that it doesn't know.
type ListOptions struct {
	Limit  int    // page size, at most 500; the daemon's default is 50
	Cursor string // NextCursor of the previous page

	Workspace string // filters instances, jobs, runs and volumes by workspace ID or slug; "*" selects all workspaces
	Status    string // filters instances and jobs by status
	Name      string // filters instances by name

	// Array is the ID or name of a job array, and limits a list of instances to that array's tasks. By default, an
	// array is listed as a single item. With "*", the list also includes all tasks that are queued or active.
	Array string

	Instance   string // filters runs by instance ID
	Phase      string // filters runs by phase
	Kind       string // filters instances and runs by kind: interactive, job or external
	Mine       bool   // lists only the caller's instances and jobs
	Current    bool   // lists only instances that are pending, running or sleeping, or have failed and need attention
	MaxWaiting int    // keeps only this many of the newest waiting jobs in a list of instances
	MaxEnded   int    // keeps only this many of the newest finished jobs in a list of instances
	Volume     string // filters runs by volume ID
	Latest     bool   // lists only the latest run of each existing instance
	Detached   bool   // lists only volumes that have no instance
	Others     bool   // makes the queue include runs from workspaces that the caller can't see
	Node       string // filters runs, devices, metrics, images and shares by node ID or name
	State      string // filters devices by state
	Object     string // filters events and audit records by the ID of the object that changed
	Actor      string // filters audit records by user
	Action     string // filters audit records by action, such as delete_instance
	After      string // lists only events after this event ID, or an instance's runs after this modify index

	Consistency string // "consistent", "default" or "stale"
}

func (o ListOptions) query() params {
	return params{
		"limit":       o.Limit,
		"cursor":      o.Cursor,
		"workspace":   o.Workspace,
		"status":      o.Status,
		"name":        o.Name,
		"instance":    o.Instance,
		"phase":       o.Phase,
		"kind":        o.Kind,
		"mine":        o.Mine,
		"latest":      o.Latest,
		"current":     o.Current,
		"max_waiting": o.MaxWaiting,
		"max_ended":   o.MaxEnded,
		"volume":      o.Volume,
		"detached":    o.Detached,
		"node":        o.Node,
		"state":       o.State,
		"object":      o.Object,
		"actor":       o.Actor,
		"action":      o.Action,
		"array":       o.Array,
		"after":       o.After,
		"consistency": o.Consistency,
		"others":      o.Others,
	}
}

// Page is one page of a list.
type Page[T any] struct {
	Items      []T    `json:"items"`
	NextCursor string `json:"next_cursor"` // empty on the last page
	Total      int    `json:"-"`           // number of objects in the whole list
}

func (p *Page[T]) readHeader(h http.Header) {
	p.Total, _ = strconv.Atoi(h.Get("X-Total-Count")) // stays 0 if the header is missing
}

// All iterates over the objects on all pages, as in client.All(ctx, c.Instances, options).
// It stops after the first error.
func All[T any](ctx context.Context, objects Collection[T], o ListOptions) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for {
			page, err := objects.List(ctx, o)
			if err != nil {
				var none T
				yield(none, err)
				return
			}

			for _, item := range page.Items {
				if !yield(item, nil) {
					return
				}
			}

			if page.NextCursor == "" {
				return
			}
			o.Cursor = page.NextCursor
		}
	}
}
