package state

import (
	"strings"

	"berth/model"
	"berth/model/oci"
)

// ImageTransfer says how the new owner of an instance or a volume gets the image that belongs to it. The zero value
// means that the image isn't private, so nothing changes.
type ImageTransfer struct {
	// From is the previous owner's name of the image, or nil if the new owner can use the image already.
	From *model.ImageName
	// Name is the reference under which the new owner uses the image.
	Name string
}

// PlanImageTransfer returns how the user to gets an image that owner uses.
func (v View) PlanImageTransfer(owner oci.Scope, digest, to string) ImageTransfer {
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

	// The name of a setup image has the ID of its job, so it can't collide with another image.
	_, name := oci.CutScope(private.Reference)
	if private.Setup != nil {
		return ImageTransfer{From: private, Name: name}
	}

	reference, _ := oci.ParseReference(name) // setImageName has checked it
	user := strings.TrimPrefix(owner.Owner, model.FormerUserPrefix)
	return ImageTransfer{From: private, Name: reference.TransferredFrom(user, digest).String()}
}

// transferImage gives the user to a private name for an image of owner, who keeps hers for her other work and her
// backups. It returns the name under which he uses the image, or "" if the image isn't private.
//
// stored is the digest of the image that the server has scanned for secrets and stored on a node under that name.
func (t *entryTx) transferImage(owner oci.Scope, digest, stored, to string) (string, error) {
	plan := t.view().PlanImageTransfer(owner, digest, to)
	if plan.From == nil {
		return plan.Name, nil
	}
	if stored != digest {
		return "", model.Errorf(model.CodeConflict, "can't transfer: the image changed during the transfer").Advise("Try again")
	}

	image := NamedImage{Reference: plan.Name, Digest: digest, Blobs: plan.From.Blobs}
	if plan.From.Setup != nil {
		// The image expires like any setup image. It has no key, so it never stands in for a setup of the new owner.
		image.Setup = &model.SetupImage{}
	}
	return plan.Name, t.setImageName(oci.Scope{Workspace: owner.Workspace, Owner: to}, image)
}
