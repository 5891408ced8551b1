package images

import (
	"cmp"
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

type removeImageInput struct {
	api.Scope
	Reference string `query:"reference" required:"true" doc:"image reference, e.g. python:3.12"`
	Owner     string `query:"owner" doc:"image owner (default: search your images, then the workspace's)"`
	Node      string `query:"node" doc:"node ID or name (default: all nodes; for a cluster-wide image, the node that receives the request)"`
}

// removeImage removes an image from the selected nodes. If no other node has an image with that name, it also deletes
// the name from the state.
func removeImage(ctx context.Context, v *api.View, in *removeImageInput) (*struct{}, error) {
	node, agent, err := findImageAgent(v, in.Node)
	if err != nil {
		return nil, err
	}

	nodes, err := v.SelectNodes(in.Node)
	if err != nil {
		return nil, err
	}

	scope, err := removalScope(v, node, nodes, in)
	if err != nil {
		return nil, err
	}

	reference, err := oci.ParseReference(in.Reference)
	if err != nil {
		// berth wouldn't use this name, so another program must have stored the image.
		return nil, agent.RemoveImage(ctx, in.Reference)
	}

	stored, holders := findInScope(v, nodes, scope, in.Reference)
	if scope == (oci.Scope{}) {
		stored = clusterImageName(node, in.Reference, reference)
		holders = []*model.Node{node}
	}

	// The name goes first, because the state refuses to take the image away from an instance.
	if name := v.ImageName(scope.StoredName(reference.String())); name != nil && !isOnOtherNode(v.View, holders, name) {
		if _, err := v.Propose(ctx, setImageNames(scope, []state.NamedImage{{Reference: in.Reference}})); err != nil { // no digest: deletes the name
			return nil, err
		}
		holders = slices.DeleteFunc(holders, func(n *model.Node) bool {
			return !slices.ContainsFunc(n.Images, func(has model.NodeImage) bool { return has.Reference == stored })
		})
	}
	return nil, removeFromNodes(ctx, v, holders, stored)
}

// removeFromNodes removes an image from each node. It keeps going if a node fails, and returns the first error.
func removeFromNodes(ctx context.Context, v *api.View, nodes []*model.Node, stored string) (first error) {
	for _, n := range nodes {
		agent, err := v.Service.Cluster.Node(n.ID)
		if err == nil {
			err = agent.RemoveImage(ctx, stored, state.ImagesToKeep(v, n, stored)...)
		}
		first = cmp.Or(first, err)
	}
	return first
}

func hasNode(nodes []*model.Node, id string) bool {
	return slices.ContainsFunc(nodes, func(n *model.Node) bool { return n.ID == id })
}

// clusterImageName returns the name under which a node has stored an image of the whole cluster. The
// node may have stored "demo" where the user wrote "demo:latest", or the reverse.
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
	reference, _ := oci.ParseReference(name.Reference) // another program may have stored an image of the cluster under a short name
	isSame := func(has model.NodeImage) bool {
		return has.Reference == name.Reference || name.Workspace == "" && isSameReference(has.Reference, reference)
	}

	for n := range v.Nodes() {
		if !hasNode(nodes, n.ID) && slices.ContainsFunc(n.Images, isSame) {
			return true
		}
	}
	return false
}
