package images

import (
	"context"

	"berth/api"
	"berth/internal/secretscan"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

type giveInput struct {
	api.Scope
	Body model.GiveImageRequest
}

// giveImage gives an image of the caller a second name, which counts in the whole workspace. The name stands for the
// caller (oci.Reference.GivenBy), so no other member gets the image without asking for it.
func giveImage(ctx context.Context, v *api.View, in *giveInput) (*model.ImageOnNode, error) {
	w, err := v.FindWorkspace(in.Ref())
	if err != nil {
		return nil, err
	}
	reference, err := parseNewName(in.Body.Reference)
	if err != nil {
		return nil, err
	}
	node, own := findNamedImage(v, oci.Scope{Workspace: w.ID, Owner: v.Caller.User}.StoredName(reference.String()))
	if stored := (oci.Scope{Workspace: w.ID, Owner: v.Caller.User}).StoredName(reference.String()); node == nil && v.ImageName(stored) != nil {
		return nil, model.Errorf(model.CodeConflict, "no node has image %s", in.Body.Reference).Advise("`berth image prefetch %s` gets it from its backup", in.Body.Reference)
	}
	if node == nil {
		return nil, model.Errorf(model.CodeNotFound, "you have no image %s of your own in workspace %s", in.Body.Reference, w.Slug).
			Advise("`berth image ls` shows the images, and whose they are")
	}
	scope, given := oci.Scope{Workspace: w.ID}, reference.GivenBy(v.Caller.User)
	if !v.CanManage(w.ID) && !v.IsGiverOf(v.Caller.User, w.ID, given.String()) { // the node must not replace the image
		return nil, model.Errorf(model.CodeConflict, "somebody else has given image %s to the workspace: save your image under another name", given)
	}
	agent, err := v.Service.Cluster.Node(node.ID)
	if err != nil {
		return nil, err
	}
	return storeImage(ctx, v, node, agent, scope, given, "", func() (model.NodeImage, error) {
		if !in.Body.AllowSecrets {
			if err := checkForSecrets(ctx, v, agent, w.ID, own, in.Body.Reference); err != nil {
				return own, err
			}
		}
		_, err := agent.GiveImage(ctx, own.Reference, scope.StoredName(given.String()), state.NeededImages(v, node, scope)...)
		return own, err // the state knows the digest, so a worker has no say
	})
}

// checkForSecrets refuses an image that has a secret of the caller, or in which a save has found anybody's secret.
func checkForSecrets(ctx context.Context, v *api.View, agent model.NodeService, workspace string, image model.NodeImage, name string) error {
	values, err := v.PrivateValues(workspace, v.Caller.User, nil)
	if err != nil {
		return err
	}
	found, err := agent.FindSecrets(ctx, model.SecretSearch{Image: image.Reference, Digest: image.Digest, Search: secretscan.NewSearch(values)})
	if err != nil {
		return api.SearchError("image "+name, err)
	} else if len(found) > 0 {
		return model.Errorf(model.CodeConflict, "can't give image %s away: found %s", name, api.DescribeFindings(found)).
			Advise("Build it again from its base image, and remove the value before the save. To give it away anyway, add --allow-secrets")
	}
	return nil
}
