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
	"berth/state"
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

	digest, err := api.Find(v, func() string { return findDigest(v, scopes, reference) })
	if digest != "" || err != nil {
		return digest, err
	}
	if setupcache.IsImage(image) { // built by a setup job, so no registry has it
		return "", resolveUnbuiltSetup(v, scopes[0], image)
	}

	if digests := digestsOnServers(v, reference, false /* pulled */); len(digests) > 1 {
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
		if digests := digestsOnServers(v, reference, true /* pulled */); len(digests) == 1 {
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

	if digests := digestsOnServers(v, reference, false /* pulled */); len(digests) == 1 {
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

// digestsOnServers returns the distinct digests that a reference has on the cluster's servers. If pulled is true, it
// only considers images that were pulled from a registry, and so may be out of date. Otherwise it only considers images
// that were imported, or stored by another program.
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

// belongsTo reports whether a run's instance belongs to the scope's owner and has the caller as its parent. That is, a
// caller inside an instance only matches instances created from inside that instance, and any other caller only matches
// instances that have no parent.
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

// PinLike is like Pin, but for an instance that continues the work of an earlier one with the same image name. It
// returns the earlier digest, unless that image is withdrawn, gone, or not available to this owner.
func PinLike(ctx context.Context, v *api.View, workspace, owner string, earlier *model.RunSpec) (string, error) {
	if isAvailable(v, scopesOf(workspace, owner), earlier) {
		return earlier.ImageDigest, nil
	}
	return Pin(ctx, v, workspace, owner, earlier.Image)
}

// PinAgain pins the image for the caller's copy of a job. The copy keeps the job's digest if that's still usable,
// except that the name of a saved or imported image resolves to its current version.
func PinAgain(ctx context.Context, v *api.View, job *model.Instance) (string, error) {
	if err := checkSetupKept(v, job); err != nil {
		return "", err
	}

	earlier := &job.Spec
	scopes := scopesOf(job.Workspace, v.Caller.User)
	if !hasImage(v, scopes, earlier.ImageDigest) || findLocal(v, scopes, earlier.Image) != "" {
		// The digest is gone, or the name refers to a saved or imported image.
		return Pin(ctx, v, job.Workspace, v.Caller.User, earlier.Image)
	}
	return earlier.ImageDigest, nil
}

// isAvailable reports whether a spec's pinned image can be used in the scopes. An image that's on no node counts as
// available if it could be in a registry.
func isAvailable(v *api.View, scopes []oci.Scope, spec *model.RunSpec) bool {
	digest := spec.ImageDigest
	if digest == "" || v.WithdrawnImage(digest) != nil {
		return false
	}
	if v.IsImportedImage(digest, scopes[0].Workspace, scopes[0].Owner) {
		return true
	}

	for n := range v.Nodes() {
		for _, image := range n.Images {
			// An image that a newer version has replaced doesn't count. IsImportedImage found no record that keeps it,
			// so it's about to be deleted.
			if image.Digest == digest && isInScope(v, scopes, image) && !oci.IsReplaced(image.Reference, digest) {
				return true
			}
		}
	}

	if isKnownDigest(v, digest) {
		return false // nodes have it, but only in other scopes or as a replaced image
	}

	// No node has the image. Assume that a registry does, unless the name refers to a saved or imported image.
	return findLocal(v, scopes, spec.Image) == ""
}

// findLocal is like findDigest, but takes a reference that hasn't been parsed yet.
func findLocal(v *api.View, scopes []oci.Scope, image string) string {
	reference, err := oci.ParseReference(image)
	if err != nil {
		return ""
	}
	return findDigest(v, scopes, reference)
}

// CheckKept returns an error if a finished job can't start again because its saved or imported image was replaced and
// then deleted.
func CheckKept(v *api.View, inst *model.Instance) error {
	if err := checkSetupKept(v, inst); err != nil {
		return err
	}
	if job := state.JobOf(v, inst); job.EndedAt.IsZero() {
		return nil // the job hasn't finished
	}

	scopes := scopesOf(inst.Workspace, inst.Owner)
	if findLocal(v, scopes, inst.Spec.Image) == "" {
		return nil // no saved or imported image has the name now, so nothing has replaced the job's version
	}
	if isAvailable(v, scopes, &inst.Spec) {
		return nil
	}
	if v.WithdrawnImage(inst.Spec.ImageDigest) != nil {
		return nil // the image is unavailable because it was withdrawn, not because it was replaced
	}

	return model.Errorf(model.CodeConflict,
		"can't start %s: the version of image %s that it uses was replaced and no longer exists",
		inst.Name, inst.Spec.Image).
		Advise("To use the current version: `%s`", inst.UpdateCommand())
}
