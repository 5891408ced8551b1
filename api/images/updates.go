package images

import (
	"berth/api"
	"berth/model"
)

// DescribePin says whether the image of an instance is outdated or withdrawn. It doesn't wait for a registry.
func DescribePin(v *api.View, inst *model.Instance) *model.PinnedImage {
	pinned := &model.PinnedImage{Digest: inst.Spec.ImageDigest}
	if pinned.Digest == "" {
		return nil
	}

	current := knownDigest(v, inst)
	pinned.IsOutdated = current != "" && current != pinned.Digest && v.WithdrawnImage(current) == nil
	switch err := v.CheckNotWithdrawn(inst.Spec.Image, pinned.Digest); {
	case err != nil:
		pinned.IsWithdrawn, pinned.Notice, pinned.Command = true, model.ErrorOf(err).Brief(), inst.UpdateCommand()
	case pinned.IsOutdated:
		pinned.Notice, pinned.Command = "a newer "+inst.Spec.Image+" is available", inst.UpdateCommand()
	}
	return pinned
}

// knownDigest returns what the image name of an instance meant when this server last looked; empty: unknown. An old
// answer of a registry is refreshed in the background, for the next read.
func knownDigest(v *api.View, inst *model.Instance) string {
	if digest := findLocal(v, scopesOf(inst.Workspace, inst.Owner), inst.Spec.Image); digest != "" {
		return digest
	}
	if inst.Kind == model.KindJob || v.IsImportedImage(inst.Spec.ImageDigest, inst.Workspace, inst.Owner) {
		return ""
	}

	digest, due := v.Tags.Get(inst.Spec.Image)
	if due {
		own := *v // the request goes on to change v
		go func() {
			if source, err := Source(&own, inst.Spec.Image); err == nil {
				_, _ = resolveDigest(own.Shutdown, &own, source) // stores the answer; after an error, the old one stays
			}
		}()
	}
	return digest
}
