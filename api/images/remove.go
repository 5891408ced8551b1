package images

import (
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

// An image belongs to a scope: the cluster (the zero oci.Scope), a workspace or one user in a workspace. Its "stored
// name" on a node is the reference with a prefix for that scope.

type removeImageInput struct {
	api.Scope
	Reference string `query:"reference" required:"true" doc:"such as python:3.12"`
	Owner     string `query:"owner" doc:"user to whom the image belongs; absent: the caller, then the workspace"`
	Node      string `query:"node" doc:"id or host name; absent: the host that receives the request"`
}

// removeImage removes an image from a node. If no other node has an image of this name, removeImage also deletes the
// name from the state.
func removeImage(ctx context.Context, v *api.View, in *removeImageInput) (*struct{}, error) {
	node, agent, err := findImageAgent(v, in.Node)
	if err != nil {
		return nil, err
	}
	scope, err := removalScope(v, node, in.Reference, in.Ref(), in.Owner)
	if err != nil {
		return nil, err
	}
	reference, err := oci.ParseReference(in.Reference)
	if err != nil { // another program has stored the image under a name that berth doesn't use
		return nil, agent.RemoveImage(ctx, in.Reference)
	}
	stored := storedNameToRemove(node, scope, in.Reference, reference)
	if err := checkNotAwaited(v, v.ImageName(scope.StoredName(reference.String())), node, stored); err != nil {
		return nil, err
	}
	if err := agent.RemoveImage(ctx, stored); err != nil {
		return nil, err
	}
	latest, err := v.Service.Cluster.Consistent(ctx)
	if err != nil {
		return nil, err
	}
	if isOnOtherNode(latest, node, scope, reference) || latest.ImageName(scope.StoredName(reference.String())) == nil {
		return nil, nil
	}
	_, err = v.Propose(ctx, setImageNames(scope, []state.NamedImage{{Reference: in.Reference}})) // no digest: deletes the name
	return nil, err
}

// checkNotAwaited refuses to remove the last copy of an imported image that a pending instance needs. name is nil if the
// image wasn't imported. stored is the name of the copy on the node.
func checkNotAwaited(v *api.View, name *model.ImageName, node *model.Node, stored string) error {
	if name == nil {
		return nil
	}
	for n := range v.Nodes() {
		if slices.ContainsFunc(n.Images, func(i model.NodeImage) bool {
			return i.Digest == name.Digest && (n.ID != node.ID || i.Reference != stored)
		}) {
			return nil
		}
	}
	for inst := range state.ImageUsers(v, name) {
		if inst.Status == model.StatusPending {
			return model.Errorf(model.CodeConflict, "%s of %s waits to start with this image, and no other node has it: stop it first, or wait for its end",
				inst.Name, inst.Owner)
		}
	}
	return nil
}

// storedNameToRemove returns the name under which a node has stored an image. For images of the whole cluster, the
// node may have stored "demo" where the user wrote "demo:latest", or the reverse.
func storedNameToRemove(node *model.Node, scope oci.Scope, typed string, reference oci.Reference) string {
	if scope != (oci.Scope{}) {
		return scope.StoredName(reference.String())
	}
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

// isOnOtherNode reports whether a node other than the given node has an image with this reference in a scope.
func isOnOtherNode(v state.View, node *model.Node, scope oci.Scope, reference oci.Reference) bool {
	isSame := func(has model.NodeImage) bool {
		if scope == (oci.Scope{}) { // another program may have stored the image under a short name
			return isSameReference(has.Reference, reference)
		}
		return has.Reference == scope.StoredName(reference.String())
	}
	for n := range v.Nodes() {
		if n.ID != node.ID && slices.ContainsFunc(n.Images, isSame) {
			return true
		}
	}
	return false
}
