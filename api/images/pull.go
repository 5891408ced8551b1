package images

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/model"
	"berth/model/oci"
	"berth/model/stream"
)

const (
	// maxPulls limits how many nodes pull the image concurrently in one request.
	maxPulls = 64
	// progressInterval is the minimum time between progress messages for a node.
	progressInterval = 200 * time.Millisecond
)

type pullInput struct {
	api.Scope
	Body model.PullImageRequest
	api.RawConnection
}

// pullImage pulls an image to nodes and streams their progress. It stops if the client disconnects. Only the first node
// downloads from the registry, and the rest copy the image from each other.
func pullImage(ctx context.Context, v *api.View, in *pullInput) (*huma.StreamResponse, error) {
	scope, err := importScope(v, in.Ref())
	if err != nil {
		return nil, err
	}

	nodes, err := chooseNodes(v, in.Body.Nodes)
	if err != nil {
		return nil, err
	}

	source, err := Source(v, in.Body.Reference)
	if err != nil {
		return nil, err
	}

	// owner is who the image is pulled for: the caller as a member of a workspace, or for a cluster admin, the whole
	// cluster (the zero scope).
	owner := oci.Scope{Workspace: scope.Workspace}
	if scope.Workspace != "" {
		owner.Owner = v.Caller.User
	}

	source.Workspace = scope.Workspace
	source.User = v.Caller.User
	source.StaysUntilUsed = v.IsClusterAdmin() // exempts the image from garbage collection until its first run
	source.Digest, err = digestToPull(ctx, v, owner, source)
	if err != nil {
		return nil, err
	}

	// An imported image isn't in a registry, so it has to be copied from another node or from a backup.
	imported := v.IsImportedImage(source.Digest, owner.Workspace, owner.Owner)
	if imported && !v.CanCopyImage(owner, &model.RunSpec{Image: source.Reference, ImageDigest: source.Digest}) {
		return nil, model.Errorf(model.CodeConflict,
			"imported image %s isn't on any reachable node", source.Reference).
			Advise("Start a node that has it, or import it again")
	}

	source.Scope = v.ImportScope(source.Digest, owner) // zero unless the image was imported for a member or workspace
	pull := func(ctx context.Context, resp *stream.Response) error {
		pullOnNodes(ctx, v, nodes, source, owner, json.NewEncoder(resp))
		return ctx.Err()
	}
	return v.Stream(ctx, &in.RawConnection, api.TextType, "" /* objectID */, true /* mayBeSilent */, pull)
}

// digestToPull returns the digest of the imported image with the source's name, or else the registry's current digest.
// Unlike Pin, it returns the registry's error instead of falling back to an older image.
func digestToPull(ctx context.Context, v *api.View, owner oci.Scope, source model.ImageSource) (string, error) {
	scopes := scopesOf(owner.Workspace, owner.Owner)
	digest, err := api.Find(v, func() string { return findLocal(v, scopes, source.Reference) })
	if err != nil {
		return "", err
	}

	if digest == "" {
		digest, err = resolveDigest(ctx, v, source)
		if err != nil {
			return "", err
		}
	}
	return digest, v.CheckNotWithdrawn(source.Reference, digest)
}

// chooseNodes returns the nodes with the given IDs or names, or all schedulable nodes if refs is empty. Servers come
// first, because workers copy the image from servers.
func chooseNodes(v *api.View, refs []string) (nodes []*model.Node, err error) {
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
		for n := range v.Nodes() {
			if n.Ready && n.Reachable && !n.Cordoned && !n.Draining && !n.NoRuns {
				nodes = append(nodes, n)
			}
		}
	}
	if len(nodes) == 0 {
		return nil, model.Errorf(model.CodeConflict, "no schedulable nodes").Advise("To see why: `berth admin node ls`")
	}

	// "server" sorts before "worker".
	slices.SortStableFunc(nodes, func(a, b *model.Node) int { return strings.Compare(string(a.Role), string(b.Role)) })
	return nodes, nil
}

// pullOnNodes pulls an image to nodes in parallel, and writes each node's progress and result to lines.
func pullOnNodes(ctx context.Context, v *api.View, nodes []*model.Node, source model.ImageSource, owner oci.Scope,
	lines *json.Encoder) {
	var mu sync.Mutex // guards lines
	var pulls sync.WaitGroup
	slots := make(chan struct{}, maxPulls)
	for i, node := range nodes {
		slots <- struct{}{}
		pulls.Go(func() {
			defer func() { <-slots }()

			write := func(e model.PullEvent) {
				mu.Lock()
				defer mu.Unlock()
				// A write fails when the client is gone, which also cancels ctx.
				_ = lines.Encode(model.NodePullEvent{Node: node.Name, PullEvent: e})
			}

			image, err := pullOnNode(ctx, v, node, nodes[:i], source, owner, write)
			if err != nil {
				write(model.PullEvent{Error: model.ErrorOf(v.ShutdownError(err))})
				return
			}
			write(model.PullEvent{Image: &image})
		})
	}
	pulls.Wait()
}

// pullOnNode pulls an image to one node and passes its progress to write. earlierNodes started pulling before this
// node, so it can copy the image from them.
func pullOnNode(ctx context.Context, v *api.View, node *model.Node, earlierNodes []*model.Node,
	source model.ImageSource, owner oci.Scope, write func(model.PullEvent)) (model.NodeImage, error) {
	// There's nothing to do if the image was imported on this node. Unlike a pulled image, it's never evicted.
	for _, image := range node.Images {
		if image.Digest == source.Digest && !image.Pulled && source.Scope.Has(image.Reference) {
			_, image.Reference = oci.CutScope(image.Reference)
			return image, nil
		}
	}

	agent, err := v.Service.Cluster.Node(node.ID)
	if err != nil {
		return model.NodeImage{}, err
	}
	source.Pass, err = NewPass(v, node.ID, source, owner, earlierNodes...) // authorizes copying from other nodes
	if err != nil {
		return model.NodeImage{}, err
	}

	var lastProgress time.Time
	image, err := agent.PullImage(ctx, source, func(p oci.PullProgress) {
		now := time.Now()
		if now.Sub(lastProgress) >= progressInterval {
			lastProgress = now
			write(model.PullEvent{Progress: &p})
		}
	})
	if err != nil {
		return image, err
	}

	// Don't trust the name and digest that the node returned.
	image.Reference = source.Reference
	image.Digest = source.Digest

	// Instances can use the image once the state shows it.
	return image, awaitImages(ctx, v, node.ID, []model.NodeImage{{Digest: image.Digest}})
}
