package images

import (
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

type removeImageInput struct {
	api.Scope
	Reference string `query:"reference" required:"true" doc:"image reference, e.g. python:3.14"`
	Owner     string `query:"owner" doc:"image owner (default: search your images, then the workspace's)"`
	Node      string `query:"node" doc:"node ID or name (default: all nodes; for a cluster-wide image, the node that receives the request)"`
}

// removeImage removes an image from the selected nodes. If no other node has an image with that name, it also deletes
// the name from the state.
//
// If the request names no node, a cluster-wide image is removed only from the node that received the request, while a
// member's or workspace's image is removed from all nodes.
func removeImage(ctx context.Context, v *api.View, in *removeImageInput) (*struct{}, error) {
	node, agent, err := findImageAgent(v, in.Node) // the node for a cluster-wide image
	if err != nil {
		return nil, err
	}

	nodes, err := v.SelectNodes(in.Node) // the nodes for any other image
	if err != nil {
		return nil, err
	}

	scope, err := removalScope(v, node, nodes, in)
	if err != nil {
		return nil, err
	}

	reference, err := oci.ParseReference(in.Reference)
	if err != nil {
		// berth never stores an image under an invalid name, so another program must have stored this one.
		return nil, agent.RemoveImage(ctx, in.Reference)
	}

	// stored is the image's name on the nodes, and holders are the nodes to remove it from.
	stored, holders := findInScope(v, nodes, scope, in.Reference)
	if clusterWide := scope == (oci.Scope{}); clusterWide {
		stored = clusterImageName(node, in.Reference, reference)
		holders = []*model.Node{node}
	}

	// A user who removes an image expects that nobody can read it anymore, so its published copy goes too.
	ownImage := scope.Owner != "" && scope.Owner == v.Caller.User
	if ownImage && in.Node == "" && !api.RequestOf(ctx).IsCheck() {
		if err := removePublishedCopy(ctx, v, nodes, scope, reference); err != nil {
			return nil, err
		}
	}

	// Delete the name before the image, so that the state can refuse if an instance still needs it.
	name := v.ImageName(scope.StoredName(reference.String()))
	if name != nil && !isOnOtherNode(v.View, holders, name) {
		deletion := setImageNames(scope, []state.NamedImage{{Reference: in.Reference}}) // an empty digest deletes
		if _, err := v.Propose(ctx, deletion); err != nil {
			return nil, err
		}

		// Deleting the name may be all there was to do, so don't ask a node to remove an image that it doesn't have.
		holders = slices.DeleteFunc(holders, func(n *model.Node) bool { return !hasReference(n, stored) })

		// A node deletes a setup image by itself once the name is gone, and may get there first.
		err := removeFromNodes(ctx, v, holders, stored)
		if name.Setup != nil && model.CodeOf(err) == model.CodeNotFound {
			return nil, nil
		}
		return nil, err
	}
	return nil, removeFromNodes(ctx, v, holders, stored)
}

// removeFromNodes removes an image from each node. It keeps going if a node fails, and returns the first error.
func removeFromNodes(ctx context.Context, v *api.View, nodes []*model.Node, stored string) (firstErr error) {
	for _, n := range nodes {
		agent, err := v.Service.Cluster.Node(n.ID)
		if err == nil {
			err = agent.RemoveImage(ctx, stored, state.ImagesToKeep(v, n, stored)...)
		}
		if firstErr == nil {
			firstErr = err
		}
	}
	return firstErr
}

func hasNode(nodes []*model.Node, id string) bool {
	return slices.ContainsFunc(nodes, func(n *model.Node) bool { return n.ID == id })
}

// hasReference reports whether a node stores an image under exactly this name.
func hasReference(n *model.Node, stored string) bool {
	return slices.ContainsFunc(n.Images, func(image model.NodeImage) bool { return image.Reference == stored })
}

// clusterImageName returns the name under which a node stores a cluster-wide image. The node may have "demo" where the
// user typed "demo:latest", or the reverse.
func clusterImageName(node *model.Node, typed string, reference oci.Reference) string {
	found := typed
	for _, image := range node.Images {
		if image.Reference == typed {
			return typed
		}
		if isSameReference(image.Reference, reference) {
			found = image.Reference
		}
	}
	return found
}

// isOnOtherNode reports whether any node that isn't in nodes has an image with the given name.
func isOnOtherNode(v state.View, nodes []*model.Node, name *model.ImageName) bool {
	// Another program may have stored a cluster-wide image under a short form of its name, so cluster-wide names are
	// also compared as parsed references. Other names must match exactly, so the parse error doesn't matter.
	reference, _ := oci.ParseReference(name.Reference)
	clusterWide := name.Workspace == ""
	isSame := func(image model.NodeImage) bool {
		return image.Reference == name.Reference || (clusterWide && isSameReference(image.Reference, reference))
	}

	for n := range v.Nodes() {
		if !hasNode(nodes, n.ID) && slices.ContainsFunc(n.Images, isSame) {
			return true
		}
	}
	return false
}
