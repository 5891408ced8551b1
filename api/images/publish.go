package images

import (
	"context"

	"berth/api"
	"berth/internal/secretscan"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

type publishInput struct {
	api.Scope
	Body model.PublishImageRequest
}

// publishImage gives one of the caller's images a second name that the whole workspace can use. The new name includes
// the publisher (see oci.Reference.PublishedBy), so other members only get the image if they ask for it.
func publishImage(ctx context.Context, v *api.View, in *publishInput) (*model.ImageOnNode, error) {
	w, err := v.FindWorkspace(in.Ref())
	if err != nil {
		return nil, err
	}
	reference, err := parseNewName(in.Body.Reference)
	if err != nil {
		return nil, err
	}

	ownScope := oci.Scope{Workspace: w.ID, Owner: v.Caller.User}
	stored := ownScope.StoredName(reference.String()) // the name on the nodes, which has a prefix for the owner
	node, ownImage := findNamedImage(v, stored)
	if node == nil && v.ImageName(stored) != nil {
		return nil, model.Errorf(model.CodeConflict, "image %s isn't on any node", in.Body.Reference).
			Advise("To restore the image from backup: `berth image pull %s`", in.Body.Reference)
	}
	if node == nil {
		return nil, model.Errorf(model.CodeNotFound,
			"you don't own an image named %s in workspace %s", in.Body.Reference, w.Slug).
			Advise("To list images and their owners: `berth image ls`")
	}

	// Only workspace admins can replace an image that someone else published. Check that before the node overwrites it.
	workspaceScope := oci.Scope{Workspace: w.ID}
	published := reference.PublishedBy(v.Caller.User)
	if !v.CanManage(w.ID) && !v.IsPublisherOf(v.Caller.User, w.ID, published.String()) {
		return nil, model.Errorf(model.CodeConflict, "image %s was already published by someone else", published).
			Advise("Save your image under a different name")
	}

	agent, err := v.Service.Cluster.Node(node.ID)
	if err != nil {
		return nil, err
	}

	publish := func() (model.NodeImage, error) {
		if !in.Body.AllowSecrets {
			if err := checkForSecrets(ctx, v, agent, w.ID, ownImage, in.Body.Reference); err != nil {
				return ownImage, err
			}
		}

		// The node checks the publisher's disk quota. Old versions of the image only count toward the quota if the
		// publisher still needs them.
		needed := state.NeededImages(v, node, ownScope)
		_, err := agent.PublishImage(ctx, ownImage.Reference, workspaceScope.StoredName(published.String()), needed...)
		return ownImage, err // ignore the digest that the node returned, since worker nodes aren't trusted
	}
	return storeImage(ctx, v, node, agent, workspaceScope, published, publish)
}

// checkForSecrets returns an error if an image contains one of the caller's secrets or a token in its settings, or if
// the search that ran when the image was saved found anyone's secret.
// name is the image's name in error messages.
func checkForSecrets(ctx context.Context, v *api.View, agent model.NodeService, workspace string,
	image model.NodeImage, name string) error {
	values, err := v.PrivateValues(workspace, v.Caller.User, nil /* variables */, nil /* env */)
	if err != nil {
		return err
	}

	search := secretscan.NewSearch(values)
	search.Logins = &secretscan.Logins{}
	found, err := agent.FindSecrets(ctx, model.SecretSearch{
		Image:  image.Reference,
		Digest: image.Digest,
		Search: search,
	})
	if err != nil {
		return api.SearchError("image "+name, err)
	}
	if len(found) > 0 {
		return model.Errorf(model.CodeConflict, "can't publish image %s: found %s", name, api.DescribeFindings(found)).
			Advise("Start over from the base image and remove the secret before saving. To publish it anyway, add --allow-secrets")
	}
	return nil
}

// removePublishedCopy removes the copy that the caller published of an image in their own scope, if there is one. It
// fails without removing anything if the image itself couldn't be removed afterward.
func removePublishedCopy(ctx context.Context, v *api.View, nodes []*model.Node, own oci.Scope, image oci.Reference) error {
	workspaceScope := oci.Scope{Workspace: own.Workspace}
	published := image.PublishedBy(v.Caller.User).String()
	stored, holders := findInScope(v, nodes, workspaceScope, published)
	if stored == "" || !v.IsPublisherOf(v.Caller.User, own.Workspace, published) {
		return nil
	}

	deleteCopy := setImageNames(workspaceScope, []state.NamedImage{{Reference: published}})
	deleteImage := setImageNames(own, []state.NamedImage{{Reference: image.String()}})
	if err := v.TryCommands(v.NewRequestCaller(), v.Now(), deleteCopy, deleteImage); err != nil {
		return err
	}

	// The request's idempotency key is for the command that removes the image itself, so don't use v.Propose.
	result, err := v.Service.Cluster.Propose(ctx, deleteCopy, v.NewRequestCaller())
	if err != nil {
		return err
	}
	v.Refresh()

	api.AddNotice(ctx, "also removed its published copy, "+published)
	if result.Notice != "" {
		api.AddNotice(ctx, result.Notice)
	}
	return removeFromNodes(ctx, v, holders, stored)
}
