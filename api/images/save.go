package images

import (
	"context"
	"slices"
	"strings"

	"berth/api"
	"berth/internal/secretscan"
	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
	"berth/state"
)

// Container is an instance's container, for Save to read.
type Container struct {
	Instance *model.Instance
	Node     *model.Node
	Agent    model.NodeService

	// Spec is the spec that the container was created from, including its image.
	Spec *model.RunSpec

	// Open returns the container's ID on its node.
	Open func(context.Context) (string, error)
}

// Save saves a container as an image owned by the caller, who must be allowed to read the instance's files.
func Save(ctx context.Context, v *api.View, c Container, r model.SaveImageRequest) (*model.ImageOnNode, error) {
	reference, err := parseNewName(r.Reference)
	if err != nil {
		return nil, err
	}
	if setupcache.IsImage(r.Reference) {
		return nil, model.InvalidField("reference", "%.80s is reserved for setup images", r.Reference)
	}

	scope := oci.Scope{Workspace: c.Instance.Workspace, Owner: v.Caller.User}
	return storeImage(ctx, v, c.Node, c.Agent, scope, reference, func() (model.NodeImage, error) {
		saved, err := saveOnNode(ctx, v, c, scope.StoredName(reference.String()), nil /* env */)
		if err != nil {
			return saved.Image, err
		}

		if notice := noticeForSave(&saved, c.Spec.DataDir()); notice != "" {
			api.RequestOf(ctx).ResponseHeader.Set(model.NoticeHeader, notice)
		}
		return saved.Image, nil
	})
}

// saveOnNode has a container's node save it under a stored name (see stored_name.go), and adds env to the image's
// environment variables. It doesn't record the name in the state.
func saveOnNode(
	ctx context.Context, v *api.View, c Container, stored string, env []string,
) (saved model.SavedImage, err error) {
	// If a cluster admin has withdrawn (banned) the container's image, refuse: the saved image would contain it.
	if err := v.CheckNotWithdrawn(c.Spec.Image, c.Spec.ImageDigest); err != nil {
		return saved, err
	}

	// The new image belongs to the caller. Its base image is looked up as the instance's owner, under the name that the
	// owner had before any removal.
	newScope := oci.Scope{Workspace: c.Instance.Workspace, Owner: v.Caller.User}
	baseOwner := strings.TrimPrefix(c.Instance.Owner, model.FormerUserPrefix)
	baseScope := oci.Scope{Workspace: c.Instance.Workspace, Owner: baseOwner}
	instruction := model.SaveInstruction{
		Owner:  baseScope,
		Name:   stored,
		Needed: state.NeededImages(v, c.Node, newScope),
		Env:    env,
	}

	// The node may have to pull the base image's layers again, so tell it where to get them.
	instruction.Base, err = SourceWithPass(v, c.Node.ID, c.Spec, baseScope)
	if err != nil {
		return saved, err
	}

	// A setup image caches the result of the commands in berth.yaml. If the setup ran on an earlier setup's image, its
	// variables replace the ones that the earlier setup added.
	_, name := oci.CutScope(stored)
	isSetup := setupcache.IsImage(name)
	instruction.ReplacesSetupEnv = isSetup && c.Instance.Setup.IsUpdate()

	values, err := valuesToSearchFor(v, c, isSetup)
	if err != nil {
		return saved, err
	}
	instruction.Search = secretscan.NewSearch(values)

	instruction.Container, err = c.Open(ctx)
	if err != nil {
		return saved, err
	}
	saved, err = c.Agent.SaveImage(ctx, instruction)
	if err != nil {
		return saved, err
	}

	if reusesDigest(v, saved.Image.Digest, stored, isSetup) {
		return saved, model.Errorf(model.CodeInternal,
			"node %s returned an existing image instead of the newly saved one", c.Node.Name)
	}
	saved.Image.Reference = stored // don't trust the value from the node
	return saved, nil
}

// valuesToSearchFor returns the secrets that the node should look for while it saves a container's changes. The list
// needn't be complete, because an image is searched for all of its owner's secrets before it's published or
// transferred.
func valuesToSearchFor(v *api.View, c Container, isSetup bool) (map[string][]string, error) {
	env := slices.Concat(c.Instance.Spec.Env, c.Spec.Env)
	switch {
	case v.Caller.Instance != "":
		// The caller is a process in a container, and could use the findings to confirm a guess at a secret.
		return nil, nil
	case isSetup:
		// Searching gigabytes of packages is slow, and most setups get no secrets, so they skip the search.
		return v.ReceivedValues(c.Instance, c.Spec, env)
	default:
		// The user may have pasted any of their secrets into the instance.
		return v.PrivateValues(c.Instance.Workspace, c.Instance.Owner, c.Instance.Secrets, env)
	}
}

// reusesDigest reports whether the digest that a node returned for a newly saved image belongs to an existing image. An
// untrusted worker node could return such a digest to point the stored name at another user's image.
func reusesDigest(v *api.View, digest, stored string, isSetupImage bool) bool {
	if isSetupImage {
		// A setup image can be saved again under the same name, so only other names count.
		return hasOtherName(v, digest, stored)
	}
	return isKnownDigest(v, digest)
}

// isKnownDigest reports whether any node had an image with this digest when the view was taken.
func isKnownDigest(v *api.View, digest string) bool {
	for n := range v.Nodes() {
		if slices.ContainsFunc(n.Images, func(image model.NodeImage) bool { return image.Digest == digest }) {
			return true
		}
	}
	return false
}

// hasOtherName reports whether any node has the image with this digest under a name other than stored.
func hasOtherName(v *api.View, digest, stored string) bool {
	for n := range v.Nodes() {
		for _, image := range n.Images {
			if image.Digest == digest && image.Reference != stored {
				return true
			}
		}
	}
	return false
}
