// Package images has the handlers of the native API for images and registries, and decides which image the name in a request
// means.
package images

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"berth/api"
	"berth/internal/words"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

type importInput struct {
	api.Scope
	Node string `query:"node" doc:"id or host name; absent: the host that receives the request"`
	Name string `query:"name" doc:"name of the image; absent: the name in the archive"`
	api.RawConnection
}

type importResponse struct {
	api.Meta
	Body api.Page[model.NodeImage]
}

type imageInput struct {
	api.Scope
	api.ReadOptions
	Reference string `path:"reference" doc:"such as python:3.12; a slash is written as %2F"`
	Owner     string `query:"owner" doc:"user to whom the image belongs; absent: the caller, then the workspace, then the cluster"`
	Node      string `query:"node" doc:"id or host name; absent: the first node that has the image"`
}

type removeImageInput struct {
	api.Scope
	Reference string `query:"reference" required:"true" doc:"such as python:3.12"`
	Owner     string `query:"owner" doc:"user to whom the image belongs; absent: the caller, then the workspace"`
	Node      string `query:"node" doc:"id or host name; absent: the host that receives the request"`
}

// Register adds all operations.
func Register(r *api.Router) {
	api.AddRoute(r, "GET /images", "list-images", "List the images on the nodes", listImages)
	api.AddObject(r, "GET /images/{reference}", "get-image", "Get an image on a node", getImage)
	api.AddRoute(r, "POST /images", "import-image", "Import the images of an archive on a node. Images of members count only in their workspace", api.Once(importImage), api.ReturnCreated,
		api.TakeStream("what docker save or podman save writes, or another tar archive with an OCI image layout; may be compressed with gzip, zstd or xz", api.TarType, api.BinaryType))
	api.AddRoute(r, "POST /images/pull", "pull-image", "Pull an image from its registry to a node", pullImage,
		api.ReturnContent("one PullEvent per line; the last line contains the image or the error", api.NDJSON, api.SchemaOf[model.PullEvent](r)))
	api.AddRoute(r, "POST /images/prefetch", "prefetch-image", "Get an image onto several nodes before runs need the image", prefetchImage,
		api.ReturnContent("one PrefetchEvent per line; the last line of each node contains the image or the error",
			api.NDJSON, api.SchemaOf[model.PrefetchEvent](r)))
	api.AddRoute(r, "DELETE /images", "remove-image", "Remove an image from a node", removeImage)
	registerRegistries(r)
}

func listImages(_ context.Context, v *api.View, in *api.NodePaging) (*api.PageResponse[model.ImageOnNode], error) {
	nodes, err := v.SelectNodes(in.Node)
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
	nodes, err := v.SelectNodes(in.Node)
	if err != nil {
		return nil, err
	}
	scopes := []oci.Scope{{}} // callers without a workspace see the images of the cluster
	switch w, err := v.FindWorkspace(in.Ref()); {
	case err == nil && in.Owner != "":
		scopes = []oci.Scope{{Workspace: w.ID, Owner: in.Owner}}
	case err == nil:
		scopes = scopesOf(w.ID, v.Caller.User)
	case in.Ref() != "" || in.Owner != "":
		return nil, err
	}
	var named []*model.ImageOnNode
	reference, err := oci.ParseReference(in.Reference)
	for _, n := range nodes {
		named = append(named, slices.DeleteFunc(Visible(v, n), func(i *model.ImageOnNode) bool {
			return i.Reference != in.Reference && (err != nil || !isSameReference(i.Reference, reference))
		})...)
	}
	for _, scope := range scopes {
		if i := slices.IndexFunc(named, func(i *model.ImageOnNode) bool { return i.Workspace == scope.Workspace && i.Owner == scope.Owner }); i >= 0 {
			return named[i], nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "there is no image %q", in.Reference).
		Advise("`berth image ls` shows the images, and whose they are")
}

func imageKey(i *model.ImageOnNode) string {
	return i.Node + " " + i.Reference + " " + i.Workspace + " " + i.Owner
}

// findImageAgent returns a node and its agent. An empty ref means this host.
func findImageAgent(v *api.View, ref string) (*model.Node, model.NodeService, error) {
	n, err := v.FindNode(cmp.Or(ref, v.NodeID))
	if err != nil {
		return nil, nil, err
	}
	agent, err := v.Service.Cluster.Node(n.ID)
	return n, agent, err
}

func importImage(ctx context.Context, v *api.View, in *importInput) (*importResponse, error) {
	if err := in.CheckArchive(); err != nil {
		return nil, err
	}
	scope, err := importScope(v, in.Ref())
	if err != nil {
		return nil, err
	}
	if _, err := oci.ParseReference(in.Name); in.Name != "" && err != nil {
		return nil, model.InvalidField("name", "%v", err)
	}
	node, agent, err := findImageAgent(v, in.Node)
	if err != nil {
		return nil, err
	}
	// The zero scope is the whole cluster. Only cluster admins import there, and the limits below don't apply to them.
	body := in.Upload()
	if scope != (oci.Scope{}) {
		if err := checkOtherWorkspaces(v, node, scope.Workspace); err != nil {
			return nil, err
		}
		body.HasMinRate = true
		release, err := v.Acquire(ctx, "imports of "+v.Caller.User, maxImportsPerUser)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	images, err := storeArchive(ctx, node, agent, body, scope.StoredName(in.Name), state.NeededImages(v, node, scope)...)
	if err != nil {
		body.DiscardRest()
		return nil, err
	}
	if err := nameImages(ctx, v, agent, scope, images); err != nil {
		return nil, err
	}
	if err := awaitImages(ctx, v, node.ID, images); err != nil {
		return nil, err
	}
	v.Refresh()
	answer := &importResponse{Meta: v.Meta(), Body: api.Page[model.NodeImage]{Items: []*model.NodeImage{}}}
	for i := range images {
		_, images[i].Reference = oci.CutScope(images[i].Reference)
		answer.Body.Items = append(answer.Body.Items, &images[i])
	}
	return answer, nil
}

// maxImportsPerUser limits the concurrent imports of one user at each server. A node accepts only a few imports at a
// time. The limit is per user and not per workspace, because a user can have many workspaces.
const maxImportsPerUser = 2

// nameImages stores the mapping from image name to digest in the state, for a scope (cluster, workspace or member). The
// names and digests must come from an archive that a server has read. If the state refuses the names, for example
// because the user has left the workspace meanwhile, the node deletes the images. The names are also stored if the
// client disconnects.
func nameImages(ctx context.Context, v *api.View, agent model.NodeService, scope oci.Scope, images []model.NodeImage) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), imageReportTimeout)
	defer cancel()
	names := make([]state.NamedImage, len(images))
	for i, image := range images {
		_, reference := oci.CutScope(image.Reference)
		names[i] = state.NamedImage{Reference: reference, Digest: image.Digest}
	}
	_, err := v.Propose(ctx, setImageNames(scope, names))
	if err != nil && model.CodeOf(err) != model.CodeUnavailable && scope != (oci.Scope{}) {
		for _, image := range images {
			_ = agent.RemoveImage(ctx, image.Reference) // the error of the proposal matters more
		}
	}
	return err
}

func setImageNames(scope oci.Scope, names []state.NamedImage) state.Command {
	if scope == (oci.Scope{}) {
		return &state.SetImageNames{Images: names}
	}
	return &state.SetWorkspaceImageNames{Workspace: scope.Workspace, Owner: scope.Owner, Images: names}
}

// imageReportTimeout is how long awaitImages waits for the node's next report.
const imageReportTimeout = 10 * time.Second

// awaitImages waits until the state contains images that a node has just stored. After that, instances can
// use the images. For an image without a reference, only the digest is compared.
func awaitImages(ctx context.Context, v *api.View, node string, images []model.NodeImage) error {
	ctx, cancel := context.WithTimeout(ctx, imageReportTimeout)
	defer cancel()
	for {
		latest := v.Service.Cluster.View() // v itself must not change: several calls can share it
		n := latest.Node(node)
		missing := slices.ContainsFunc(images, func(want model.NodeImage) bool {
			return n == nil || !slices.ContainsFunc(n.Images, func(has model.NodeImage) bool {
				return has.Digest == want.Digest && (want.Reference == "" || has.Reference == want.Reference)
			})
		})
		if !missing {
			return nil
		}
		if err := latest.Wait(ctx, state.TopicNodes); err != nil {
			return model.Errorf(model.CodeUnavailable,
				"the image is imported, but its node hasn't reported it within %s", words.Duration(imageReportTimeout)).
				Advise("`berth image ls` shows it once it has")
		}
	}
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
	stored := findStoredName(node, scope, in.Reference, reference)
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
	_, err = v.Propose(ctx, setImageNames(scope, []state.NamedImage{{Reference: in.Reference}}))
	return nil, err
}

// checkNotAwaited refuses to remove the last copy of an imported image that waiting work needs. name is nil if the image
// wasn't imported. stored is the name of the copy on the node.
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

// findStoredName returns the name under which a node has stored an image. For images of the whole cluster, the
// node may have stored "demo" where the user wrote "demo:latest", or the reverse.
func findStoredName(node *model.Node, scope oci.Scope, typed string, reference oci.Reference) string {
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
