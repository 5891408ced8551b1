package images

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/internal/stream"
	"berth/model"
	"berth/model/oci"
)

const (
	// maxPrefetches is how many nodes get the image at the same time in one request.
	maxPrefetches = 64
	// maxNodesBefore limits model.ImagePass.Before. That list has nodes that began to fetch the image earlier: a node may
	// wait for them and copy the image from them.
	maxNodesBefore = 3
	// passLifetime is how long a model.ImagePass is valid: the encrypted permission to copy one image from other nodes.
	passLifetime = 24 * time.Hour
)

type prefetchInput struct {
	api.Scope
	Body model.PrefetchImageRequest
	api.RawConnection
}

// prefetchImage makes nodes get an image until the client disconnects. The nodes copy the image from each other:
// only the first node asks the registry.
func prefetchImage(ctx context.Context, v *api.View, in *prefetchInput) (*huma.StreamResponse, error) {
	scope, err := importScope(v, in.Ref())
	if err != nil {
		return nil, err
	}
	nodes, err := prefetchNodes(v, in.Body.Nodes)
	if err != nil {
		return nil, err
	}
	source, err := Source(v, in.Body.Reference)
	if err != nil {
		return nil, err
	}
	owner := oci.Scope{Workspace: scope.Workspace}
	if scope.Workspace != "" {
		owner.Owner = v.Caller.User
	}
	source.Workspace, source.User, source.StaysUntilUsed = scope.Workspace, v.Caller.User, v.IsClusterAdmin()
	if source.Digest, err = Pin(ctx, v, owner.Workspace, owner.Owner, in.Body.Reference); err != nil {
		return nil, model.InvalidField("reference", "%s", api.ProblemOf(err).Detail)
	}
	isImported := v.IsImportedImage(source.Digest, owner.Workspace, owner.Owner)
	if isImported && !v.CanCopyImage(owner, &model.RunSpec{Image: source.Reference, ImageDigest: source.Digest}) {
		return nil, model.Errorf(model.CodeConflict,
			"image %s was imported, and no node that has the image can be reached: start the node, or import the image again",
			source.Reference)
	}
	source.Scope = v.ImportScope(source.Digest, owner)
	return v.Stream(ctx, &in.RawConnection, api.NDJSON, "", true, func(ctx context.Context, d *stream.Response) error {
		prefetchOn(ctx, v, nodes, source, owner, json.NewEncoder(d))
		return ctx.Err()
	})
}

// prefetchNodes returns the nodes with these ids or names, or all nodes that accept runs. Servers come first: the
// others copy the image from them.
func prefetchNodes(v *api.View, refs []string) (nodes []*model.Node, err error) {
	for _, ref := range refs {
		n, err := v.FindNode(ref)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	if len(refs) == 0 {
		nodes = slices.Collect(api.Filter(v.Nodes(), func(n *model.Node) bool { return n.Ready && n.Reachable && !n.Cordoned && !n.Draining && !n.NoRuns }))
	}
	if len(nodes) == 0 {
		return nil, model.Errorf(model.CodeConflict, "no node accepts runs now").Advise("`berth admin node ls` shows why")
	}
	slices.SortStableFunc(nodes, func(a, b *model.Node) int { return strings.Compare(string(a.Role), string(b.Role)) }) // "server" < "worker"
	return nodes, nil
}

// prefetchOn gets an image onto nodes, and writes the progress and the result of each node.
func prefetchOn(ctx context.Context, v *api.View, nodes []*model.Node, source model.ImageSource, owner oci.Scope, lines *json.Encoder) {
	var mu sync.Mutex // for lines
	var pulls sync.WaitGroup
	slots := make(chan struct{}, maxPrefetches)
	for i, node := range nodes {
		slots <- struct{}{}
		pulls.Go(func() {
			defer func() { <-slots }()
			write := func(e model.PullEvent) {
				mu.Lock()
				defer mu.Unlock()
				_ = lines.Encode(model.PrefetchEvent{Node: node.Name, PullEvent: e}) // ctx ends when the client is gone
			}
			image, err := prefetchOnNode(ctx, v, node, nodes[:i], source, owner, write)
			if err != nil {
				write(model.PullEvent{Error: model.ErrorOf(v.ShutdownError(err))})
				return
			}
			write(model.PullEvent{Image: &image})
		})
	}
	pulls.Wait()
}

func prefetchOnNode(ctx context.Context, v *api.View, node *model.Node, before []*model.Node,
	source model.ImageSource, owner oci.Scope, write func(model.PullEvent)) (model.NodeImage, error) {
	for _, image := range node.Images {
		if image.Digest == source.Digest && !image.Pulled && source.Scope.Has(image.Reference) {
			_, image.Reference = oci.CutScope(image.Reference)
			return image, nil // imported on this node, so it is never removed to free space
		}
	}
	agent, err := v.Service.Cluster.Node(node.ID)
	if err != nil {
		return model.NodeImage{}, err
	}
	if source.Pass, err = NewPass(v, node.ID, source, owner, before...); err != nil {
		return model.NodeImage{}, err
	}
	return pullAndAwait(ctx, v, node, agent, source, write)
}

// SourceWithPass returns the source from which a node gets the image of a spec for an owner, without a run.
func SourceWithPass(v *api.View, node string, spec *model.RunSpec, owner oci.Scope) (model.ImageSource, error) {
	source, err := Source(v, spec.Image)
	if err != nil {
		return source, err
	}
	source.Digest, source.Scope = spec.ImageDigest, v.ImportScope(spec.ImageDigest, owner)
	source.Pass, err = NewPass(v, node, source, owner)
	return source, err
}

// NewPass lets a node copy an image from other nodes without a run. The nodes "before" are getting the image already.
func NewPass(v *api.View, node string, source model.ImageSource, owner oci.Scope, before ...*model.Node) (*model.SealedSecret, error) {
	pass := model.ImagePass{Node: node, Image: source.Reference, Digest: source.Digest, Owner: owner, ExpiresAt: time.Now().Add(passLifetime)}
	for _, i := range rand.Perm(len(before))[:min(len(before), maxNodesBefore)] {
		pass.Before = append(pass.Before, before[i].ID)
	}
	text, err := json.Marshal(pass)
	if err != nil {
		return nil, err
	}
	sealed, err := v.Service.Cluster.Seal(model.NewSecret(string(text)))
	return &sealed, err
}
