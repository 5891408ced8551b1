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

// The first source that knows the name of an image decides which image an instance gets:
//
//  1. the images that were imported for the instance's owner, then for the workspace, then for the cluster;
//  2. the images that another program has stored on a server;
//  3. the registry.
//
// Workers never decide: their reports only say on which nodes an image is.

// Pin returns the digest of the image that a name means now for the instances of an owner in a workspace. While the
// registry can't be reached, that is the image which the name has meant last.
func Pin(ctx context.Context, v *api.View, workspace, owner, image string) (string, error) {
	return pin(ctx, v, scopesOf(workspace, owner), image, true /* mayBeStale */)
}

// Update returns the digest to which an update pins an instance. Unlike Pin, it fails without the registry.
func Update(ctx context.Context, v *api.View, inst *model.Instance) (string, error) {
	if err := checkSetupKept(v, inst); err != nil {
		return "", err
	}
	return pin(ctx, v, scopesOf(inst.Workspace, inst.Owner), inst.Spec.Image, false /* mayBeStale */)
}

func pin(ctx context.Context, v *api.View, scopes []oci.Scope, image string, mayBeStale bool) (string, error) {
	digest, err := resolve(ctx, v, scopes, image, mayBeStale)
	if err != nil {
		return "", err
	}
	return digest, v.CheckNotWithdrawn(image, digest)
}

func resolve(ctx context.Context, v *api.View, scopes []oci.Scope, image string, mayBeStale bool) (string, error) {
	reference, err := oci.ParseReference(image)
	if err != nil {
		return "", newImageError("%v", err)
	}

	digest, err := api.Find(v, func() string { return findDigest(v, scopes, reference) })
	if digest != "" || err != nil {
		return digest, err
	}
	if setupcache.IsImage(image) {
		return "", newExpiredSetupError()
	}

	if digests := digestsOnServers(v, reference, false /* pulled */); len(digests) > 1 {
		return "", newImageError("image %s is ambiguous: servers have different images with this name (%s). "+
			"To import the right one: berth image import FILE",
			image, strings.Join(digests, ", "))
	}

	source, err := Source(v, image)
	if err != nil {
		return "", err
	}

	digest, err = resolveDigest(ctx, v, source)
	switch {
	case err == nil:
		return digest, nil
	case ctx.Err() != nil:
		return "", ctx.Err()
	case mayBeStale && model.CodeOf(err) == model.CodeUnavailable:
		if digest := latestDigest(v, scopes, image); digest != "" {
			return digest, nil
		}
		if digests := digestsOnServers(v, reference, true); len(digests) == 1 { // a server has pulled the image earlier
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

// findDigest resolves a reference without a registry, from the images on the nodes. The scopes (owner, workspace,
// cluster) are searched in order. The result is empty if the reference is unknown, or if no node has the image.
func findDigest(v *api.View, scopes []oci.Scope, reference oci.Reference) string {
	if digest := reference.Digest(); digest != "" {
		if hasImage(v, scopes, digest) {
			return digest
		}
		return ""
	}

	for _, scope := range scopes {
		if name := v.ImageName(scope.StoredName(reference.String())); name != nil && !isOfOtherInstance(v, name) && hasImage(v, scopes, name.Digest) {
			return name.Digest
		}
	}

	if digests := digestsOnServers(v, reference, false /* pulled */); len(digests) == 1 {
		return digests[0]
	}
	return ""
}

// isOfOtherInstance reports whether a name only counts inside an instance that the caller isn't in. Otherwise a container
// could save itself as python:3.12, and get the secrets of its owner's next job.
func isOfOtherInstance(v *api.View, name *model.ImageName) bool {
	return name != nil && name.SavedBy != "" && name.SavedBy != v.Caller.Instance
}

// IsSavedByCaller reports whether the instance of a run token has saved an image under this name.
func IsSavedByCaller(v *api.View, image string) bool {
	reference, err := oci.ParseReference(image)
	name := v.ImageName(oci.Scope{Workspace: v.Caller.Workspace, Owner: v.Caller.User}.StoredName(reference.String()))
	return err == nil && name != nil && name.SavedBy == v.Caller.Instance
}

// hasImage reports whether a node or a backup has the image with this digest in one of the scopes. An image outside of the scopes
// doesn't count, so that nobody can run another user's image by its digest.
func hasImage(v *api.View, scopes []oci.Scope, digest string) bool {
	for n := range v.Nodes() {
		if slices.ContainsFunc(n.Images, func(has model.NodeImage) bool { return has.Digest == digest && isInScope(v, scopes, has) }) {
			return true
		}
	}
	return v.FindBackedUpImage(scopes[0], digest) != nil
}

// isInScope reports whether an image was imported for one of the scopes, and not by a removed user with the same name.
func isInScope(v *api.View, scopes []oci.Scope, image model.NodeImage) bool {
	if name := v.ImageName(image.Reference); name != nil && strings.HasPrefix(name.Owner, model.FormerUserPrefix) {
		return false
	}
	return slices.ContainsFunc(scopes, func(s oci.Scope) bool { return s.Has(image.Reference) })
}

// digestsOnServers returns the different digests that an image reference has on the servers of the
// cluster. If pulled is true, only images from a registry count, which may be out of date; otherwise
// only images that were imported or stored by another program.
func digestsOnServers(v *api.View, reference oci.Reference, pulled bool) (digests []string) {
	for n := range v.Nodes() {
		if n.Role != model.NodeServer {
			continue
		}
		for _, has := range n.Images {
			if has.Pulled == pulled && !slices.Contains(digests, has.Digest) && isSameReference(has.Reference, reference) {
				digests = append(digests, has.Digest)
			}
		}
	}
	return digests
}

// latestDigest returns the digest of the latest run of an image, if a node still has the image. New instances use this
// digest while the registry can't be reached. Only runs of the same owner count, because other users may have imported
// another image under the name.
func latestDigest(v *api.View, scopes []oci.Scope, image string) string {
	isTried := map[string]bool{"": true}
	for run := range v.NewestRuns(scopes[0].Workspace) {
		if digest := run.Spec.ImageDigest; run.Spec.Image == image && !isTried[digest] && belongsTo(v, run, scopes[0]) {
			if isTried[digest] = true; hasImage(v, scopes, digest) {
				return digest
			}
		}
	}
	return ""
}

// belongsTo reports whether the instance of a run belongs to the owner of a scope.
func belongsTo(v *api.View, run *model.Run, scope oci.Scope) bool {
	inst := v.Instance(run.Instance)
	return inst != nil && inst.Workspace == scope.Workspace && inst.Owner == scope.Owner && inst.Parent == v.Caller.Instance
}

func isSameReference(text string, reference oci.Reference) bool {
	parsed, err := oci.ParseReference(text)
	return err == nil && parsed == reference
}

// maxSuggestions limits the names in an error message.
const maxSuggestions = 3

// suggestImages returns the end of an error message about a missing image. The text names images on the
// nodes whose reference differs only in the registry, the path or the tag, or a worker on which another
// program has stored an image of this name.
func suggestImages(v *api.View, scopes []oci.Scope, missing oci.Reference) string {
	var names []string
	for n := range v.Nodes() {
		for _, has := range n.Images {
			_, name := oci.CutScope(has.Reference)
			reference, err := oci.ParseReference(name)
			isSimilar := err == nil && reference.Name() == missing.Name() && reference.Digest() == ""
			if !isSimilar || slices.Contains(names, name) || !isInScope(v, scopes, has) {
				continue
			}

			if reference == missing && isOfOtherInstance(v, v.ImageName(has.Reference)) {
				return ". Your image with this name was saved from inside an instance, so only that instance can use it. Save it again from outside"
			} else if reference == missing {
				return fmt.Sprintf(". Node %s has an image with this name, but you need to import it first: berth image import FILE", n.Name)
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

// PinLike is Pin for an instance that continues the work of an earlier one with the same image name. It returns the
// earlier digest, unless that image is withdrawn, gone, or not for this owner.
func PinLike(ctx context.Context, v *api.View, workspace, owner string, earlier *model.RunSpec) (string, error) {
	if isAvailable(v, scopesOf(workspace, owner), earlier) {
		return earlier.ImageDigest, nil
	}
	return Pin(ctx, v, workspace, owner, earlier.Image)
}

// PinAgain is PinLike for the caller's copy of a job, which gets the current version of a saved or imported image.
func PinAgain(ctx context.Context, v *api.View, job *model.Instance) (string, error) {
	if err := checkSetupKept(v, job); err != nil {
		return "", err
	}
	workspace := job.Workspace
	owner := v.Caller.User
	earlier := &job.Spec
	if scopes := scopesOf(workspace, owner); !hasImage(v, scopes, earlier.ImageDigest) || findLocal(v, scopes, earlier.Image) != "" {
		return Pin(ctx, v, workspace, owner, earlier.Image)
	}
	return earlier.ImageDigest, nil
}

// isAvailable reports whether the image of a spec can be used in the scopes. An image that no node has counts if it can
// be in a registry.
func isAvailable(v *api.View, scopes []oci.Scope, spec *model.RunSpec) bool {
	digest := spec.ImageDigest
	if digest == "" || v.WithdrawnImage(digest) != nil {
		return false
	}
	if v.IsImportedImage(digest, scopes[0].Workspace, scopes[0].Owner) {
		return true
	}

	for n := range v.Nodes() {
		for _, has := range n.Images { // a replaced image without a name in the state is about to be deleted
			if has.Digest == digest && isInScope(v, scopes, has) && !oci.IsReplaced(has.Reference, digest) {
				return true
			}
		}
	}
	return !isKnownDigest(v, digest) && findLocal(v, scopes, spec.Image) == ""
}

// findLocal is findDigest for the text of a reference.
func findLocal(v *api.View, scopes []oci.Scope, image string) string {
	reference, err := oci.ParseReference(image)
	if err != nil {
		return ""
	}
	return findDigest(v, scopes, reference)
}

// CheckKept refuses to start a finished job whose saved or imported image was replaced and then deleted.
func CheckKept(v *api.View, inst *model.Instance) error {
	scopes := scopesOf(inst.Workspace, inst.Owner)
	current := findLocal(v, scopes, inst.Spec.Image)
	job := state.JobOf(v, inst)
	if err := checkSetupKept(v, inst); err != nil {
		return err
	}
	if job.EndedAt.IsZero() || current == "" || isAvailable(v, scopes, &inst.Spec) || v.WithdrawnImage(inst.Spec.ImageDigest) != nil {
		return nil
	}
	return model.Errorf(model.CodeConflict, "can't start %s: the version of image %s that it uses was replaced and no longer exists", inst.Name, inst.Spec.Image).
		Advise("To use the current version: `%s`", inst.UpdateCommand())
}
