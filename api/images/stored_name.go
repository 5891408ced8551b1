package images

import (
	"context"
	"slices"
	"strings"

	"berth/api"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

// Different users and workspaces can each have an image named env:1. So nodes and the state know a saved image by its
// stored name, which is the reference with a prefix for its scope (its workspace and owner).

// parseNewName parses the name of an image that's being saved or published.
func parseNewName(name string) (oci.Reference, error) {
	reference, err := oci.ParseReference(name)
	switch {
	case err != nil:
		return reference, model.InvalidField("reference", "%v", err)
	case reference.Digest() != "":
		return reference, model.InvalidField("reference", "can't include a digest (use a name like env:1)")
	}
	return reference, nil
}

// storeImage calls store to put an image on a node, and then records the image's name in the scope. If the request is a
// retry of one that already succeeded, storeImage just returns the existing image.
func storeImage(ctx context.Context, v *api.View, node *model.Node, agent model.NodeService, scope oci.Scope,
	reference oci.Reference, store func() (model.NodeImage, error),
) (*model.ImageOnNode, error) {
	stored := scope.StoredName(reference.String())
	earlier, err := v.ReplayedResult(ctx)
	if err != nil {
		return nil, err
	}
	if earlier != nil {
		return describeNamedImage(v, stored)
	}

	if err := checkNotArchived(v.Workspace(scope.Workspace)); err != nil {
		return nil, err
	}
	if err := v.CheckImageReplacement(v.Caller.StateCaller(), stored); err != nil {
		return nil, err
	}

	release, err := admitImport(ctx, v, node, scope.Workspace)
	if err != nil {
		return nil, err
	}
	defer release()

	image, err := store()
	if err != nil {
		return nil, v.ShutdownError(err)
	}

	image.Reference = stored // don't trust the value from the node
	if err := nameImages(ctx, v, agent, scope, []model.NodeImage{image}); err != nil {
		return nil, err
	}
	if err := awaitImages(ctx, v, node.ID, []model.NodeImage{image}); err != nil {
		return nil, err
	}

	v.Refresh()
	removeOldVersions(ctx, v, scope, image)
	return describeNamedImage(v, stored)
}

// removeOldVersions frees up space by removing earlier images with the same name from other nodes. Versions that
// instances still need are kept under their oci.ReplacedName, as they are on the node that has the new image.
func removeOldVersions(ctx context.Context, v *api.View, scope oci.Scope, image model.NodeImage) {
	isOld := func(other model.NodeImage) bool {
		return other.Reference == image.Reference && other.Digest != image.Digest
	}

	// Errors are ignored. An old version that's left behind is still listed, so its owner can remove it.
	for n := range v.Nodes() {
		agent, err := v.Service.Cluster.Node(n.ID)
		if err != nil || !slices.ContainsFunc(n.Images, isOld) {
			continue
		}
		needed := state.NeededImages(v, n, scope)
		_ = agent.RemoveImage(ctx, image.Reference, needed...)
	}
}

// findNamedImage returns the image that a stored name refers to, and a node that
// has the image. The node is nil if there is none. It prefers a reachable node. Among reachable nodes, it prefers
// the original image over a pulled copy, because a copy may be missing layers.
func findNamedImage(v *api.View, stored string) (node *model.Node, image model.NodeImage) {
	name := v.ImageName(stored)
	if name == nil || strings.HasPrefix(name.Owner, model.FormerUserPrefix) {
		return nil, image
	}

	for n := range v.Nodes() {
		for _, candidate := range n.Images {
			if candidate.Reference != stored || candidate.Digest != name.Digest {
				continue
			}

			better := node == nil || (n.Reachable && (!node.Reachable || image.Pulled))
			if better {
				node = n
				image = candidate
			}
		}
	}
	return node, image
}

// describeNamedImage returns the image with the given stored name, as clients see it.
func describeNamedImage(v *api.View, stored string) (*model.ImageOnNode, error) {
	node, image := findNamedImage(v, stored)
	_, image.Reference = oci.CutScope(stored)
	if node == nil {
		return nil, model.Errorf(model.CodeNotFound, "image %s was just removed", image.Reference)
	}

	name := v.ImageName(stored)
	return &model.ImageOnNode{
		Node:      node.ID,
		NodeName:  node.Name,
		Workspace: name.Workspace,
		Owner:     name.Owner,
		NodeImage: image,
	}, nil
}
