package cli

import (
	"context"
	"slices"

	"berth/api/client"
	"berth/gpu"
	"berth/model"
)

// Kind represents one type of API object, such as templates. Calling it returns the collection of those objects.
//
// Kind is a function because commands are built before there is a client. For example, Nodes.All().Only(isReady) sends
// no request. It only builds a Fetcher, which the command calls later, when it runs.
type Kind[T any] func(context.Context, *client.Client) (client.Collection[T], error)

// The kinds that commands list, get and delete.
var (
	Devices    = kindOf(func(cl *client.Client) client.Collection[gpu.Device] { return cl.Devices })
	Images     = kindOf(func(cl *client.Client) client.Collection[model.ImageOnNode] { return cl.Images })
	Instances  = kindOf(func(cl *client.Client) client.Collection[model.Instance] { return cl.Instances })
	Keys       = kindOf(func(cl *client.Client) client.Collection[model.Key] { return cl.Keys })
	Nodes      = kindOf(func(cl *client.Client) client.Collection[model.Node] { return cl.Nodes })
	Queue      = kindOf(func(cl *client.Client) client.Collection[model.QueueEntry] { return cl.Queue })
	Registries = kindOf(func(cl *client.Client) client.Collection[model.Registry] { return cl.Registries })
	Runs       = kindOf(func(cl *client.Client) client.Collection[model.Run] { return cl.Runs })
	Shares     = kindOf(func(cl *client.Client) client.Collection[model.ShareOnNode] { return cl.Shares })
	Targets    = kindOf(func(cl *client.Client) client.Collection[model.NotificationTarget] { return cl.Targets })
	Templates  = kindOf(func(cl *client.Client) client.Collection[model.Template] { return cl.Templates })
	Tokens     = kindOf(func(cl *client.Client) client.Collection[model.JoinToken] { return cl.Tokens })
	Users      = kindOf(func(cl *client.Client) client.Collection[model.User] { return cl.Users })
	Volumes    = kindOf(func(cl *client.Client) client.Collection[model.Volume] { return cl.Volumes })
	Workspaces = kindOf(func(cl *client.Client) client.Collection[model.Workspace] { return cl.Workspaces })

	Reservations = kindOf(func(cl *client.Client) client.Collection[model.Reservation] { return cl.Reservations })

	WithdrawnImages = kindOf(func(cl *client.Client) client.Collection[model.WithdrawnImage] {
		return cl.WithdrawnImages
	})

	Members  = kindInWorkspace((*client.Client).Members)
	Projects = kindInWorkspace((*client.Client).Projects)
	Secrets  = kindInWorkspace((*client.Client).Secrets)
	SSHKeys  = kindInWorkspace((*client.Client).SSHKeys)
)

// kindOf returns a Kind for a collection that is a field of the client, and so needs no workspace lookup.
func kindOf[T any](collection func(*client.Client) client.Collection[T]) Kind[T] {
	return func(_ context.Context, cl *client.Client) (client.Collection[T], error) {
		return collection(cl), nil
	}
}

// kindInWorkspace returns a Kind for a collection in the current workspace, as returned by WorkspaceRef.
func kindInWorkspace[T any](collection func(*client.Client, string) client.Collection[T]) Kind[T] {
	return func(ctx context.Context, cl *client.Client) (client.Collection[T], error) {
		ref, err := WorkspaceRef(ctx, cl, nil)
		if err != nil {
			return client.Collection[T]{}, err
		}
		return collection(cl, ref), nil
	}
}

// Where returns a Fetcher for the objects that match *o. It reads *o on each fetch, so flags can still set it later.
func (k Kind[T]) Where(o *client.ListOptions) Fetcher[T] {
	return func(ctx context.Context, cl *client.Client) ([]T, error) {
		collection, err := k(ctx, cl)
		if err != nil {
			return nil, err
		}
		return ListAll(ctx, collection, *o)
	}
}

// All returns a Fetcher for all objects of this kind.
func (k Kind[T]) All() Fetcher[T] { return k.Where(&client.ListOptions{}) }

// Get returns an object by name or ID.
func (k Kind[T]) Get(ctx context.Context, cl *client.Client, ref string) (*T, error) {
	collection, err := k(ctx, cl)
	if err != nil {
		return nil, err
	}
	return collection.Get(ctx, ref)
}

// Fetcher requests a list of objects from the daemon each time it's called.
type Fetcher[T any] func(context.Context, *client.Client) ([]T, error)

// Only returns a Fetcher that keeps only the objects for which wanted returns true.
func (fetch Fetcher[T]) Only(wanted func(*T) bool) Fetcher[T] {
	return func(ctx context.Context, cl *client.Client) ([]T, error) {
		items, err := fetch(ctx, cl)
		if err != nil {
			return nil, err
		}
		return slices.DeleteFunc(items, func(item T) bool { return !wanted(&item) }), nil
	}
}

// Names returns a NameLister for the fetched objects. It omits duplicate names.
func (fetch Fetcher[T]) Names(nameOf func(*T) string) NameLister {
	return func(ctx context.Context, cl *client.Client) ([]string, error) {
		items, err := fetch(ctx, cl)
		if err != nil {
			return nil, err
		}

		var names []string
		seen := map[string]bool{}
		for i := range items {
			name := nameOf(&items[i])
			if !seen[name] {
				seen[name] = true
				names = append(names, name)
			}
		}
		return names, nil
	}
}
