package state

import (
	"strings"

	"berth/model"
	"berth/model/oci"
)

// ImageTransfer describes how the new owner of an instance or a volume gains access to its image. There are three
// cases:
//   - Neither field is set: the image isn't private to the previous owner, so nothing changes.
//   - Only Name is set: the new owner can already use the image under that name.
//   - Both are set: the new owner needs a private name of their own, Name.
type ImageTransfer struct {
	// From is the previous owner's private name for the image.
	From *model.ImageName
	// Name is the reference under which the new owner uses the image.
	Name string
}

// PlanImageTransfer works out how the user named by to can gain access to owner's image with the given digest.
func (v View) PlanImageTransfer(owner oci.Scope, digest, to string) ImageTransfer {
	// Look for the current owner's private name for the image, and for a name that the new owner can already use. Names
	// that were set from inside an instance (SavedBy) don't count as usable.
	var private, usable *model.ImageName
	for name := range imageNames.Scan(v, "digest", digest) {
		switch {
		case name.Workspace == owner.Workspace && name.Owner == owner.Owner:
			private = name
		case isImageFor(name, owner.Workspace, to) && name.SavedBy == "":
			usable = name
		}
	}
	if private == nil {
		return ImageTransfer{}
	}
	if usable != nil {
		_, name := oci.CutScope(usable.Reference)
		return ImageTransfer{Name: name}
	}

	// A setup image (the cached result of a project's setup commands) has its job's ID in its name. That name can't
	// collide with another image's, so it can stay the same.
	_, name := oci.CutScope(private.Reference)
	if private.Setup != nil {
		return ImageTransfer{From: private, Name: name}
	}

	reference, _ := oci.ParseReference(name) // can't fail, because setImageName validated the name
	user := strings.TrimPrefix(owner.Owner, model.FormerUserPrefix)
	return ImageTransfer{From: private, Name: reference.TransferredFrom(user, digest).String()}
}

// transferImage gives the user named by to a private name for one of owner's images. The previous owner keeps their
// name too, because their other work and their backups may need it. It returns the name that the new owner should use,
// or "" if the image isn't private.
//
// Before proposing the transfer, the server scans the image for secrets and stores it on a node under the new name.
// storedDigest is the digest of that copy.
func (t *entryTx) transferImage(owner oci.Scope, digest, storedDigest, to string) (string, error) {
	plan := t.view().PlanImageTransfer(owner, digest, to)
	if plan.From == nil {
		return plan.Name, nil
	}
	if storedDigest != digest {
		return "", model.Errorf(model.CodeConflict, "can't transfer: the image changed during the transfer").
			Advise("Try again")
	}

	image := NamedImage{Reference: plan.Name, Digest: digest, Blobs: plan.From.Blobs}
	if plan.From.Setup != nil {
		// The copy expires like any setup image. It has no cache key, so the new owner's own setups never reuse it.
		image.Setup = &model.SetupImage{}
	}

	scope := oci.Scope{Workspace: owner.Workspace, Owner: to}
	return plan.Name, t.setImageName(scope, image)
}
