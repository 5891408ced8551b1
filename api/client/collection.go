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

func collection[T any](c *Client, parts ...string) Collection[T] { return Collection[T]{c, parts} }

// List returns a page of the objects.
func (c Collection[T]) List(ctx context.Context, o ListOptions) (*Page[T], error) {
	return requestObject[Page[T]](ctx, c.client, request{
		method: http.MethodGet,
		path:   path(c.parts...),
		query:  o.query(),
	})
}

func (c Collection[T]) send(ctx context.Context, method string, body any, header http.Header, parts ...string) (*T, error) {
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
func (c Collection[T]) TransferOwnership(ctx context.Context, ref string, r model.TransferOwnershipRequest) (*T, error) {
	return c.send(ctx, http.MethodPost, r, nil, ref, "transfer")
}

// Update changes an object. If ifIndex isn't 0 and differs from the object's modify
// index, the error has CodeVersionMismatch.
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

	Workspace  string // instances, jobs, runs, volumes: id or slug; "*" for all
	Status     string // instances, jobs
	Name       string // instances
	Array      string // instances: the tasks of the array with this id or name; "*": also the members in the queue and on nodes
	Instance   string // runs: id
	Phase      string // runs
	Kind       string // instances, runs: interactive, job or external
	Mine       bool   // only the caller's instances and jobs
	Current    bool   // instances: only those of model.Instance.IsCurrent
	MaxWaiting int    // instances: of the waiting jobs, only this number of the newest
	MaxEnded   int    // instances: of the ended jobs, only this number of the newest
	Volume     string // runs: id
	Latest     bool   // runs: only the latest run of each existing instance
	Detached   bool   // volumes: only those without an instance
	Others     bool   // queue: also the runs of workspaces that the caller may not see
	Node       string // runs, devices, metrics, images, shares: id or name
	State      string // devices
	Object     string // events, audit: id of the changed object
	Actor      string // audit: user
	Action     string // audit: such as delete_instance
	After      string // events: id of the last known event; an instance's runs: a modify index

	Consistency string // "consistent", "default", "stale"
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

func (p *Page[T]) readHeader(h http.Header) { p.Total, _ = strconv.Atoi(h.Get("X-Total-Count")) }

// All iterates over the objects on all pages, as in client.All(ctx, c.Instances, options).
// It stops after the first error.
func All[T any](ctx context.Context, all Collection[T], o ListOptions) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for {
			page, err := all.List(ctx, o)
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
