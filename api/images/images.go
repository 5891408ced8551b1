// Package images implements the native API's image and registry handlers, and resolves image names in requests.
package images

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"berth/api"
	"berth/model"
	"berth/model/oci"
)

type imageInput struct {
	api.Scope
	api.ReadOptions
	Reference string `path:"reference" doc:"image reference, e.g. python:3.14; encode slashes as %2F"`
	Owner     string `query:"owner" doc:"image owner (default: search your images, then the workspace's, then the cluster's)"`
	Node      string `query:"node" doc:"node ID or name (default: the first node that has the image)"`
}

// Register adds the routes for images, registries and withdrawn images to r.
func Register(r *api.Router) {
	api.AddRoute(r, "GET /images", "list-images", "List images on all nodes", listImages)
	api.AddObject(r, "GET /images/{reference}", "get-image", "Get an image on a node", getImage)
	api.AddRoute(r, "POST /images", "import-image",
		"Import images from an archive to a node. Images imported by members are only available in their workspace",
		api.Once(importImage), api.ReturnCreated,
		api.TakeStream("output of docker save or podman save, or any tar archive with an OCI image layout; "+
			"may be compressed with gzip, zstd or xz"))
	api.AddRoute(r, "POST /images/pull", "pull-image", "Pull an image to some or all nodes", pullImage,
		api.ReturnContent("one NodePullEvent per line; each node's last line contains the image or an error",
			api.TextType, api.JSONLines[model.NodePullEvent](r)))
	api.AddObject(r, "POST /images/publish", "publish-image",
		"Publish one of your images to the workspace. It gets a name like anna.berth/env",
		publishImage, api.ReturnCreated)
	api.AddRoute(r, "DELETE /images", "remove-image", "Remove an image from a node", removeImage)

	registerRegistries(r)
	registerWithdrawals(r)
}

func listImages(_ context.Context, v *api.View, in *api.NodePaging) (*api.PageResponse[model.ImageOnNode], error) {
	nodes, err := listedNodes(v, in.Node)
	if err != nil {
		return nil, err
	}

	var rows []*model.ImageOnNode
	for _, n := range nodes {
		onNode := Visible(v, n)
		slices.SortFunc(onNode, func(x, y *model.ImageOnNode) int { return strings.Compare(imageKey(x), imageKey(y)) })
		rows = append(rows, onNode...)
	}
	return api.Paginate(v, "images", &in.Paging, slices.Values(rows), imageKey)
}

func getImage(_ context.Context, v *api.View, in *imageInput) (*model.ImageOnNode, error) {
	nodes, err := listedNodes(v, in.Node)
	if err != nil {
		return nil, err
	}

	scopes, err := scopesForImageInput(v, in)
	if err != nil {
		return nil, err
	}

	// A name that doesn't parse can still match exactly.
	reference, parseErr := oci.ParseReference(in.Reference)
	var named []*model.ImageOnNode
	for _, n := range nodes {
		for _, image := range Visible(v, n) {
			if image.Reference == in.Reference || (parseErr == nil && isSameReference(image.Reference, reference)) {
				named = append(named, image)
			}
		}
	}

	// The first scope that has an image with this name wins.
	for _, scope := range scopes {
		for _, image := range named {
			if image.Workspace == scope.Workspace && image.Owner == scope.Owner {
				return image, nil
			}
		}
	}

	return nil, model.Errorf(model.CodeNotFound, "image %q not found", in.Reference).
		Advise("To list images and their owners: `berth image ls`")
}

// scopesForImageInput returns the scopes in which to look for the requested image, in order. A scope is a namespace for
// image names: a member's, a workspace's, or the cluster's (the zero value).
func scopesForImageInput(v *api.View, in *imageInput) ([]oci.Scope, error) {
	w, err := v.FindWorkspace(in.Ref())
	if err != nil {
		needsWorkspace := in.Ref() != "" || in.Owner != "" // the request names a workspace, or a member of one
		if needsWorkspace {
			return nil, err
		}
		return []oci.Scope{{}}, nil // callers without a workspace see the cluster's images
	}

	if in.Owner != "" {
		return []oci.Scope{{Workspace: w.ID, Owner: in.Owner}}, nil
	}
	return scopesOf(w.ID, v.Caller.User), nil
}

// imageKey returns the key that images are sorted and paginated by.
func imageKey(i *model.ImageOnNode) string {
	return i.Node + " " + i.Reference + " " + i.Workspace + " " + i.Owner
}

// findImageAgent returns the node with the given ID or name, and its agent. An empty ref means this node.
func findImageAgent(v *api.View, ref string) (*model.Node, model.NodeService, error) {
	n, err := v.FindNode(cmp.Or(ref, v.NodeID))
	if err != nil {
		return nil, nil, err
	}
	agent, err := v.Service.Cluster.Node(n.ID)
	return n, agent, err
}
