package images

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"berth/api"
	"berth/internal/secretscan"
	"berth/internal/words"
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

// saveOnNode has a container's node save it under a stored name (a reference with the caller's scope prefix), and adds
// env to the image's environment variables. It doesn't record the name in the state.
func saveOnNode(
	ctx context.Context, v *api.View, c Container, stored string, env []string,
) (saved model.SavedImage, err error) {
	// If a cluster admin has withdrawn (banned) the container's image, refuse: the saved image would contain it.
	if err := v.CheckNotWithdrawn(c.Spec.Image, c.Spec.ImageDigest); err != nil {
		return saved, err
	}

	// The new image belongs to the caller, while its base image is looked up as the instance's owner.
	scope := oci.Scope{Workspace: c.Instance.Workspace, Owner: v.Caller.User}
	instruction := model.SaveInstruction{
		Owner: oci.Scope{
			Workspace: scope.Workspace,
			Owner:     strings.TrimPrefix(c.Instance.Owner, model.FormerUserPrefix),
		},
		Name:   stored,
		Needed: state.NeededImages(v, c.Node, scope),
		Env:    env,
	}
	instruction.Base, err = SourceWithPass(v, c.Node.ID, c.Spec, instruction.Owner)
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
	if !isKnownDigest(v, digest) {
		return false
	}
	if isSetupImage {
		// A setup image can be saved again under the same name, so only other names count.
		return hasOtherName(v, digest, stored)
	}
	return true
}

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

// findNamedImage returns the image that a stored name (a reference with its scope prefix) refers to, and a node that
// has the image. The node is nil if there is none. It prefers a reachable node, and then the original image over a
// pulled copy, because a copy may be missing layers.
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

// noticeForSave returns a notice about what was left out of a saved image and which secrets ended up in it, or an
// empty string if there's nothing to report.
func noticeForSave(saved *model.SavedImage, dataDir string) string {
	var notes []string
	if len(saved.Packages) > 0 {
		notes = append(notes, fmt.Sprintf("packages in %s weren't saved because they're in the data directory "+
			"(install them outside %s and save again)", listPaths(dataDir, saved.Packages), dataDir))
	}
	if len(saved.Logins) > 0 {
		notes = append(notes, "skipped files that may contain credentials: "+listPaths("/", saved.Logins))
	}
	if len(saved.Secrets) > 0 {
		findings := api.DescribeFindings(saved.Secrets)
		notes = append(notes, "you can use the image, but can't publish it because it contains "+findings)
	}
	return words.Sanitize(strings.Join(notes, "; "))
}

// maxListedPaths limits how many paths a notice lists.
const maxListedPaths = 12

func listPaths(dir string, names []string) string {
	var paths []string
	for _, name := range names[:min(len(names), maxListedPaths)] {
		paths = append(paths, fmt.Sprintf("%.100s", path.Join(dir, name)))
	}
	if len(names) > maxListedPaths {
		paths = append(paths, "and more")
	}
	return strings.Join(paths, ", ")
}
