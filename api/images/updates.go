package images

import (
	"berth/api"
	"berth/model"
)

// DescribePin describes the digest that an instance's image is pinned to: whether the name now refers to a newer image,
// and whether a cluster admin has withdrawn (banned) the pinned one. It never waits for a registry. It returns nil if
// the image isn't pinned.
func DescribePin(v *api.View, inst *model.Instance) *model.PinnedImage {
	pinned := &model.PinnedImage{Digest: inst.Spec.ImageDigest}
	if pinned.Digest == "" {
		return nil
	}

	current := knownDigest(v, inst)
	pinned.IsOutdated = current != "" && current != pinned.Digest && v.WithdrawnImage(current) == nil

	if err := v.CheckNotWithdrawn(inst.Spec.Image, pinned.Digest); err != nil {
		pinned.IsWithdrawn = true
		pinned.Notice = model.ErrorOf(err).Brief()
		pinned.Command = inst.UpdateCommand()
	} else if pinned.IsOutdated {
		pinned.Notice = "a newer " + inst.Spec.Image + " is available"
		pinned.Command = inst.UpdateCommand()
	}
	return pinned
}

// knownDigest returns the digest that an instance's image name had when this server last checked, or an empty string if
// that's unknown. If the registry's answer in the v.Tags cache is stale, it's refreshed in the background for the next
// call.
func knownDigest(v *api.View, inst *model.Instance) string {
	if digest := findLocal(v, scopesOf(inst.Workspace, inst.Owner), inst.Spec.Image); digest != "" {
		return digest
	}
	if inst.Kind == model.KindJob || v.IsImportedImage(inst.Spec.ImageDigest, inst.Workspace, inst.Owner) {
		return ""
	}

	digest, needsRefresh := v.Tags.Get(inst.Spec.Image)
	if needsRefresh {
		viewCopy := *v // the request may still modify v
		go func() {
			// resolveDigest updates the cache. After an error, the old answer stays.
			if source, err := Source(&viewCopy, inst.Spec.Image); err == nil {
				ctx := viewCopy.Shutdown // outlives the request
				_, _ = resolveDigest(ctx, &viewCopy, source)
			}
		}()
	}
	return digest
}
