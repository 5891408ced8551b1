package images

import (
	"context"

	"berth/api"
	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
	"berth/state"
)

// This file decides what becomes of a digest that was pinned earlier. There are three cases, with different aims:
//
//   - PinLike: a new instance continues with an earlier one's files, which may depend on the exact image. It keeps the
//     digest whenever it can.
//   - PinAgain: a user runs a job again, and expects the same result. The copy gets the same digest, or is refused.
//   - CheckKept: the same job starts again. Its digest can't change, so all that's left is to say if the image is gone.
//
// A name is local if it resolves without a registry (see isLocalName).

// PinLike is like Pin, but for an instance that continues the work of an earlier one with the same image name. It
// returns the earlier digest, unless that image is withdrawn, gone, or not available to this owner.
func PinLike(ctx context.Context, v *api.View, workspace, owner string, earlier *model.RunSpec) (string, error) {
	if isAvailable(v, scopesOf(workspace, owner), earlier) {
		return earlier.ImageDigest, nil
	}
	return Pin(ctx, v, workspace, owner, earlier.Image)
}

// PinAgain pins the image for the caller's copy of a job. It may return the job's digest even if that's withdrawn.
// Creating the copy then fails, instead of silently running another image.
func PinAgain(ctx context.Context, v *api.View, job *model.Instance) (string, error) {
	if err := checkSetupKept(v, job); err != nil {
		return "", err
	}

	earlier := &job.Spec
	if v.WithdrawnImage(earlier.ImageDigest) != nil {
		return earlier.ImageDigest, nil
	}

	scopes := scopesOf(job.Workspace, v.Caller.User)
	if isAvailable(v, scopes, earlier) {
		if err := checkPullable(ctx, v, scopes, job); err != nil {
			return "", err
		}
		return earlier.ImageDigest, nil
	}

	// A setup's image is named after its inputs, so the name is all that a copy needs.
	if earlier.ImageDigest == "" || setupcache.IsImage(earlier.Image) {
		return Pin(ctx, v, job.Workspace, v.Caller.User, earlier.Image)
	}

	return "", model.Errorf(model.CodeConflict,
		"can't rerun %s: the version of image %s that it used was replaced, or isn't available to you",
		job.Name, earlier.Image).
		Advise("To use the current version: `berth run --like %s --image %s`", job.Name, model.ShellWord(earlier.Image))
}

// CheckKept returns an error if a finished job can't start again because its image is gone.
func CheckKept(ctx context.Context, v *api.View, inst *model.Instance) error {
	if err := checkSetupKept(v, inst); err != nil {
		return err
	}
	if job := state.JobOf(v, inst); job.EndedAt.IsZero() {
		return nil // the job hasn't finished
	}

	scopes := scopesOf(inst.Workspace, inst.Owner)
	if !isLocalName(v, scopes, inst.Spec.Image) {
		// No image in the cluster has the name now, so nothing has replaced the job's version.
		return checkPullable(ctx, v, scopes, inst)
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

// checkPullable returns an error if neither the cluster nor a registry has a job's image. A job doesn't record where its
// image came from, so only the registry can tell one that was removed from the cluster from one that can be pulled again.
func checkPullable(ctx context.Context, v *api.View, scopes []oci.Scope, job *model.Instance) error {
	image, digest := job.Spec.Image, job.Spec.ImageDigest
	inCluster := hasImage(v, scopes, digest) || v.IsImportedImage(digest, scopes[0].Workspace, scopes[0].Owner)
	if digest == "" || inCluster || v.WithdrawnImage(digest) != nil {
		return nil
	}

	reference, err := oci.ParseReference(image)
	if err != nil {
		return newImageError("%v", err)
	}
	pinned, err := reference.WithDigest(digest)
	if err != nil {
		return newImageError("%v", err)
	}
	source, err := Source(v, pinned.String())
	if err != nil {
		return err
	}

	if _, err := resolveDigest(ctx, v, source); err != nil {
		return model.Errorf(model.CodeConflict,
			"can't run %s again: no node has its version of image %s, and it can't be pulled: %s",
			job.Name, image, api.ProblemOf(err).Detail).
			Advise("If you removed the image, choose another: `berth run --like %s --image IMAGE`", job.Name).
			Advise("To use the registry's current version: `%s`", job.UpdateCommand())
	}
	return nil
}

// isLocalName reports whether an image name resolves without a registry. That's true for an image that was saved,
// imported, or stored on a server by another program, and for a name with a digest that the cluster has.
func isLocalName(v *api.View, scopes []oci.Scope, image string) bool {
	return findLocal(v, scopes, image) != ""
}

// isAvailable reports whether a new run in the scopes could get a spec's pinned image, from the cluster or a registry.
func isAvailable(v *api.View, scopes []oci.Scope, spec *model.RunSpec) bool {
	digest := spec.ImageDigest
	if digest == "" || v.WithdrawnImage(digest) != nil {
		return false
	}

	// The cluster keeps an imported image for as long as it has a record of it.
	owner := scopes[0]
	if v.IsImportedImage(digest, owner.Workspace, owner.Owner) {
		return true
	}

	// Without a record, it depends on the nodes' copies, if there are any.
	if isKnownDigest(v, digest) {
		return hasLastingCopy(v, scopes, digest)
	}

	// No node has the image. Assume that a registry does, unless the name is local.
	return !isLocalName(v, scopes, spec.Image)
}

// hasLastingCopy reports whether a node has an image in one of the scopes. A copy that a newer version has replaced
// doesn't count, because it's about to be deleted unless a record keeps it.
func hasLastingCopy(v *api.View, scopes []oci.Scope, digest string) bool {
	for n := range v.Nodes() {
		for _, image := range n.Images {
			if image.Digest == digest && isInScope(v, scopes, image) && !oci.IsReplaced(image.Reference, digest) {
				return true
			}
		}
	}
	return false
}
