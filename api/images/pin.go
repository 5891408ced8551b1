package images

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"berth/api"
	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
)

// To pin an image is to resolve its name to a digest. These sources are tried in order, and the first one that knows
// the name wins:
//
//  1. images imported for the instance's owner, then for the workspace, then for the cluster;
//  2. images that another program, such as Docker, stored on a server;
//  3. the registry.
//
// Worker nodes aren't trusted, so they never decide what a name means. Their reports only say which nodes have an
// image.
//
// A scope is a namespace for image names. Every scopes parameter in this file is a result of scopesOf, so scopes[0] is
// the owner's scope, followed by the workspace's and the cluster's.

// Pin returns the digest that an image name currently refers to for an owner's instances in a workspace. If the
// registry is unreachable, it falls back to the last digest known for the name. The digest is empty for a setup image
// that's still being built.
func Pin(ctx context.Context, v *api.View, workspace, owner, image string) (string, error) {
	return pin(ctx, v, scopesOf(workspace, owner), image, true /* allowStale */)
}

// Update returns the digest that an instance should use after an update. Unlike Pin, it fails if the registry is
// unreachable.
func Update(ctx context.Context, v *api.View, inst *model.Instance) (string, error) {
	if err := checkSetupKept(v, inst); err != nil {
		return "", err
	}
	return pin(ctx, v, scopesOf(inst.Workspace, inst.Owner), inst.Spec.Image, false /* allowStale */)
}

// pin is like resolve, but also fails if a cluster admin has withdrawn (banned) the image.
func pin(ctx context.Context, v *api.View, scopes []oci.Scope, image string, allowStale bool) (string, error) {
	digest, err := resolve(ctx, v, scopes, image, allowStale)
	if err != nil {
		return "", err
	}
	return digest, v.CheckNotWithdrawn(image, digest)
}

// resolve returns the digest for an image name. If allowStale is set and the registry is unreachable, it may return a
// digest that the name had earlier.
func resolve(ctx context.Context, v *api.View, scopes []oci.Scope, image string, allowStale bool) (string, error) {
	reference, err := oci.ParseReference(image)
	if err != nil {
		return "", newImageError("%v", err)
	}

	// The image may be so new that this server hasn't heard of it. If so, Find catches up with the leader and retries.
	digest, err := api.Find(v, func() string { return findDigest(v, scopes, reference) })
	if digest != "" || err != nil {
		return digest, err
	}
	if setupcache.IsImage(image) { // built by a setup job, so no registry has it
		return "", resolveUnbuiltSetup(v, scopes[0], image)
	}

	// findDigest also comes up empty if the servers disagree about the name. Report that, because the registry's image
	// would be yet another one.
	if digests := storedOnServers(v, reference); len(digests) > 1 {
		return "", newImageError("image %s is ambiguous: servers have different images with this name (%s). "+
			"To import the right one: berth image import FILE",
			image, strings.Join(digests, ", "))
	}

	// No node can resolve the name, so ask the registry.
	source, err := Source(v, image)
	if err != nil {
		return "", err
	}

	digest, err = resolveDigest(ctx, v, source)
	if err == nil {
		return digest, nil
	}
	if ctx.Err() != nil {
		return "", ctx.Err()
	}

	if allowStale && model.CodeOf(err) == model.CodeUnavailable {
		// The registry is unreachable. Use the digest of the owner's latest run, or else one that a server has pulled.
		if digest := latestDigest(v, scopes, image); digest != "" {
			return digest, nil
		}
		if digests := pulledOnServers(v, reference); len(digests) == 1 {
			return digests[0], nil
		}
	}
	return "", newImageError("%s%s", api.ProblemOf(err).Detail, suggestImages(v, scopes, reference))
}

// newImageError returns the error for an image that an instance can't use.
func newImageError(format string, args ...any) error {
	err := model.Errorf(model.CodeInvalid, format, args...)
	err.Fields = map[string]string{"template.image": err.Message}
	return err
}

// findDigest resolves a reference from the images on the nodes, without asking a registry. It searches the scopes in
// order, and returns an empty string if the reference is unknown or no node has the image.
func findDigest(v *api.View, scopes []oci.Scope, reference oci.Reference) string {
	if digest := reference.Digest(); digest != "" {
		if hasImage(v, scopes, digest) {
			return digest
		}
		return ""
	}

	for _, scope := range scopes {
		name := v.ImageName(scope.StoredName(reference.String()))
		if name != nil && !isSavedByOtherInstance(v, name) && hasImage(v, scopes, name.Digest) {
			return name.Digest
		}
	}

	// An image that another program stored only counts if all the servers that have the name agree on it.
	if digests := storedOnServers(v, reference); len(digests) == 1 {
		return digests[0]
	}
	return ""
}

// isSavedByOtherInstance reports whether an image name was saved from inside an instance other than the caller's. Such
// a name is only valid in that instance. Otherwise a container could save itself as python:3.14 and receive the secrets
// of its owner's next job.
func isSavedByOtherInstance(v *api.View, name *model.ImageName) bool {
	return name != nil && name.SavedBy != "" && name.SavedBy != v.Caller.Instance
}

// IsSavedByCaller reports whether the calling instance saved an image under this name. The caller must be using a run
// token.
func IsSavedByCaller(v *api.View, image string) bool {
	reference, err := oci.ParseReference(image)
	if err != nil {
		return false
	}

	scope := oci.Scope{Workspace: v.Caller.Workspace, Owner: v.Caller.User}
	name := v.ImageName(scope.StoredName(reference.String()))
	return name != nil && name.SavedBy == v.Caller.Instance
}

// hasImage reports whether a node or a backup has an image with this digest in one of the scopes. Other scopes don't
// count, so nobody can run another user's image by its digest.
func hasImage(v *api.View, scopes []oci.Scope, digest string) bool {
	for n := range v.Nodes() {
		for _, image := range n.Images {
			if image.Digest == digest && isInScope(v, scopes, image) {
				return true
			}
		}
	}
	return v.FindBackedUpImage(scopes[0], digest) != nil
}

// isInScope reports whether an image belongs to one of the scopes. A removed user's images don't belong to a new user
// with the same name.
func isInScope(v *api.View, scopes []oci.Scope, image model.NodeImage) bool {
	if name := v.ImageName(image.Reference); name != nil && strings.HasPrefix(name.Owner, model.FormerUserPrefix) {
		return false
	}
	return slices.ContainsFunc(scopes, func(s oci.Scope) bool { return s.Has(image.Reference) })
}

// storedOnServers returns the distinct digests that a reference has among the servers' images that were imported, or
// stored by another program.
func storedOnServers(v *api.View, reference oci.Reference) []string {
	return digestsOnServers(v, reference, false /* pulled */)
}

// pulledOnServers returns the distinct digests that a reference has among the images that servers have pulled from a
// registry. They may be out of date.
func pulledOnServers(v *api.View, reference oci.Reference) []string {
	return digestsOnServers(v, reference, true /* pulled */)
}

func digestsOnServers(v *api.View, reference oci.Reference, pulled bool) (digests []string) {
	for n := range v.Nodes() {
		if n.Role != model.NodeServer {
			continue
		}
		for _, image := range n.Images {
			if image.Pulled != pulled || slices.Contains(digests, image.Digest) {
				continue
			}
			if isSameReference(image.Reference, reference) {
				digests = append(digests, image.Digest)
			}
		}
	}
	return digests
}

// latestDigest returns the digest that an image name had in its most recent run, or an empty string if there is none.
// It skips digests that are no longer on a node or in a backup. New instances use the result while the registry is
// unreachable. Only the owner's runs count, because other users may have imported a different image under the name.
func latestDigest(v *api.View, scopes []oci.Scope, image string) string {
	owner := scopes[0]
	tried := map[string]bool{}
	for run := range v.NewestRuns(owner.Workspace) {
		digest := run.Spec.ImageDigest
		if run.Spec.Image != image || digest == "" || tried[digest] || !belongsTo(v, run, owner) {
			continue
		}

		tried[digest] = true
		if hasImage(v, scopes, digest) {
			return digest
		}
	}
	return ""
}

// belongsTo reports whether a run's instance belongs to the scope's owner, and was created from the same place as the
// current request: inside the caller's instance, or outside of any. Code in a container can choose the images of the
// instances that it creates, and that choice must not decide what a name means for the owner's other instances.
func belongsTo(v *api.View, run *model.Run, scope oci.Scope) bool {
	inst := v.Instance(run.Instance)
	if inst == nil {
		return false
	}
	return inst.Workspace == scope.Workspace && inst.Owner == scope.Owner && inst.Parent == v.Caller.Instance
}

// isSameReference reports whether text parses to reference. For example, "demo" is the same as "demo:latest".
func isSameReference(text string, reference oci.Reference) bool {
	parsed, err := oci.ParseReference(text)
	return err == nil && parsed == reference
}

// maxSuggestions limits how many image names an error message suggests.
const maxSuggestions = 3

// suggestImages returns a hint to append to the error for a missing image, or an empty string if it has none. The hint
// explains why an image with that exact name can't be used, or else lists images on the nodes that differ only in
// registry, path or tag.
func suggestImages(v *api.View, scopes []oci.Scope, missing oci.Reference) string {
	var names []string
	for n := range v.Nodes() {
		for _, image := range n.Images {
			_, name := oci.CutScope(image.Reference)
			reference, err := oci.ParseReference(name)
			similar := err == nil && reference.Name() == missing.Name() && reference.Digest() == ""
			if !similar || slices.Contains(names, name) || !isInScope(v, scopes, image) {
				continue
			}

			if reference == missing {
				if isSavedByOtherInstance(v, v.ImageName(image.Reference)) {
					return ". Your image with this name was saved from inside an instance, so only that instance can use it. Save it again from outside"
				}
				return fmt.Sprintf(
					". Node %s has an image with this name, but you need to import it first: berth image import FILE",
					n.Name)
			}
			names = append(names, name)
		}
	}

	if len(names) == 0 {
		return ""
	}

	slices.Sort(names)
	return ". Did you mean " + strings.Join(names[:min(len(names), maxSuggestions)], " or ") + "?"
}

// findLocal returns the digest that an image name resolves to without a registry, or an empty string if there is none.
// It's findDigest for a name that hasn't been parsed yet.
func findLocal(v *api.View, scopes []oci.Scope, image string) string {
	reference, err := oci.ParseReference(image)
	if err != nil {
		return ""
	}
	return findDigest(v, scopes, reference)
}
