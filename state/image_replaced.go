package state

import (
	"iter"
	"time"

	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// When an import takes over the name of an existing image, the old image is "replaced". It's kept under a substitute
// name (oci.ReplacedName), both on its node and in imageNames, for as long as an instance or backup needs it. That's
// how all tasks of a job array end up with the same image.
//
// The same happens when a member removes a "published" image that colleagues still use. A published image is one that
// the member has shared with the whole workspace. It counts toward that member's own quota.
//
// A name's scope is who can use it: the whole cluster, one workspace, or one member of a workspace.

// neededDigest returns the digest of the image that an instance needs for its runs, or "" if it needs none or inst is
// nil. A finished job stays pinned to its image but doesn't keep it around. Once the image is deleted, the job can be
// restarted only with --pull.
func neededDigest(inst *model.Instance) string {
	if inst == nil || inst.Desired == model.DesiredDeleted || !inst.EndedAt.IsZero() {
		return ""
	}
	return inst.Spec.ImageDigest
}

// ImageUsers returns the instances that need the image that a name points to. Only instances within the name's scope
// count, and a gang (a job with several ranks) counts once.
func ImageUsers(in memdb.Reader, name *model.ImageName) iter.Seq[*model.Instance] {
	return memdb.Filter(instances.Scan(in, "image", name.Digest), func(i *model.Instance) bool {
		isRank := i.Group != ""
		return !isRank && isInScopeOf(name, i.Workspace, i.Owner)
	})
}

// isInScopeOf reports whether a name's scope covers the things that owner has in a workspace.
func isInScopeOf(name *model.ImageName, workspace, owner string) bool {
	if name.Workspace == "" {
		return true
	}
	return name.Workspace == workspace && (name.Owner == "" || name.Owner == owner)
}

// imageOfBackup returns the digest of the image that's needed to restore a backup, or "" if there is none or b is nil.
func imageOfBackup(b *model.Backup) string {
	if b == nil || b.Phase == model.BackupDeleting {
		return ""
	}
	return b.Origin.ImageDigest
}

// isImageNeeded reports whether any instance or backup within a name's scope needs its image.
func isImageNeeded(in memdb.Reader, name *model.ImageName) bool {
	if memdb.First(ImageUsers(in, name)) != nil {
		return true
	}

	inScope := func(b *model.Backup) bool {
		// Without its volume, there's no telling whose backup it is, so keep the image to be safe.
		v := VolumeOfBackup(in, b)
		return v == nil || isInScopeOf(name, v.Workspace, v.Owner)
	}
	return memdb.Count(backups.Scan(in, "image", name.Digest), inScope) > 0
}

// publisherOf returns the member who has published an image under this name. It's empty for all other names, including
// those of old versions.
func publisherOf(name *model.ImageName) string {
	if name.Workspace == "" || name.Owner != "" || oci.IsReplaced(name.Reference, name.Digest) {
		return ""
	}

	_, text := oci.CutScope(name.Reference)
	reference, err := oci.ParseReference(text)
	if err != nil || !reference.IsPublishedBy(name.User) {
		return ""
	}
	return name.User
}

// removeImageName deletes a name, but never takes an image away from an instance or a volume backup that needs it. It
// either keeps the image under its oci.ReplacedName or returns an error, which undoes the deletion.
//
// An instance that needs the image blocks the removal. The exception is a published image that only the publisher's
// colleagues use. They can't block it, because the image counts toward the publisher's quota.
func (t *entryTx) removeImageName(name *model.ImageName) error {
	_, shown := oci.CutScope(name.Reference)
	publisher := publisherOf(name)
	imageNames.Delete(t, name)

	usedByColleagues := false
	for inst := range ImageUsers(t, name) {
		if t.view().IsImportedImage(name.Digest, inst.Workspace, inst.Owner) {
			continue // the instance has the image under another name
		}
		ownedByColleague := publisher != "" && inst.Owner != publisher
		if !ownedByColleague {
			return model.Errorf(model.CodeConflict,
				"image %s is in use by %s (owned by %s)", shown, inst.Name, inst.Owner).
				Advise("Delete %s or change its image first", inst.Name)
		}
		usedByColleagues = true
	}
	if usedByColleagues {
		t.keepForColleagues(name)
		return nil
	}

	// No instance needs the image, but a volume backup may need it in order to be restored.
	if isLastNameForBackup(t, name) {
		return t.keepImageForBackups(name, shown, publisher)
	}
	return nil
}

// keepImageForBackups keeps the image of a deleted name for the volume backups that need it, or returns an error if
// those backups block the removal. shown is the name as users see it, and publisher is the result of publisherOf.
func (t *entryTx) keepImageForBackups(name *model.ImageName, shown, publisher string) error {
	if IsImageBackedUp(t, name) {
		t.keepReplacedImage(name)
		t.result.Notice = "a backup of image " + shown + " will be kept as long as a volume backup needs it"
		return nil
	}

	// If only colleagues' backups need a published image, keep it for them rather than blocking the publisher.
	if publisher != "" {
		// Narrow the name's scope to the publisher, so that only the publisher's backups count.
		narrowed := &model.ImageName{Digest: name.Digest, Workspace: name.Workspace, Owner: publisher}
		publisherNeedsIt := isLastNameForBackup(t, narrowed)
		if !publisherNeedsIt {
			t.keepForColleagues(name)
			return nil
		}
	}

	return model.Errorf(model.CodeConflict,
		"can't remove image %s until it's backed up: a volume backup depends on it", shown).
		Advise("To check for overdue backups: `berth status`")
}

// isLastNameForBackup reports whether deleting name leaves a volume backup without its image: the backup is within the
// name's scope, and its owner has no other name for the image. Call it after name has been deleted.
func isLastNameForBackup(t *entryTx, name *model.ImageName) bool {
	for b := range backups.Scan(t, "image", name.Digest) {
		v := VolumeOfBackup(t, b)
		if v == nil {
			return true // there's no telling whose backup it is, so assume that it's needed
		}
		usedName := isImageFor(name, v.Workspace, v.Owner)
		if usedName && !t.view().IsImportedImage(name.Digest, v.Workspace, v.Owner) {
			return true // the backup's owner has no name left for the image
		}
	}
	return false
}

// keepForColleagues keeps a published image whose name was removed, and sets a notice for the user who removed it.
func (t *entryTx) keepForColleagues(name *model.ImageName) {
	t.keepReplacedImage(name)

	_, shown := oci.CutScope(name.Reference)
	t.result.Notice = "image " + shown + " will be kept as long as teammates use it, " +
		"but their use doesn't count toward its publisher's quota"
}

// isImageNeededIn reports whether any instance or backup in a workspace's or member's scope needs an image.
func isImageNeededIn(in memdb.Reader, scope oci.Scope, digest string) bool {
	return isImageNeeded(in, &model.ImageName{Digest: digest, Workspace: scope.Workspace, Owner: scope.Owner})
}

// NeededImages returns the digests of the images on a node that belong to scope's workspace, and that instances or
// backups in scope still need. These images are kept even if an import takes over their names.
//
// The result also decides who is charged: an old version of a published image counts toward its publisher's quota only
// if it's in the result for the publisher's scope. So if scope is a member's, the result also includes the images that
// isLeftOverImage describes. Otherwise a member could get free space by delaying their deletion.
func NeededImages(in memdb.Reader, node *model.Node, scope oci.Scope) (digests []string) {
	if scope.Workspace == "" {
		return nil
	}

	isMemberScope := scope.Owner != ""
	workspace := oci.Scope{Workspace: scope.Workspace}
	for _, image := range node.Images {
		if oci.WorkspaceOf(image.Reference) != scope.Workspace {
			continue
		}

		leftOver := isMemberScope && isLeftOverImage(in, workspace, image)
		if leftOver || isImageNeededIn(in, scope, image.Digest) {
			digests = append(digests, image.Digest)
		}
	}
	return digests
}

// isLeftOverImage reports whether a node's image is an old version of a workspace-wide image that nobody needs anymore,
// but that the node hasn't deleted yet.
func isLeftOverImage(in memdb.Reader, workspace oci.Scope, image model.NodeImage) bool {
	oldSharedVersion := workspace.Has(image.Reference) && oci.IsReplaced(image.Reference, image.Digest)
	return oldSharedVersion && !isImageNeededIn(in, workspace, image.Digest)
}

// ImagesToKeep returns the digests of the images that a node must keep, under their oci.ReplacedName, when it removes
// one of a workspace's image names. stored is that name, including its scope. An image that only volume backups need
// isn't kept if the image itself is backed up.
func ImagesToKeep(in memdb.Reader, node *model.Node, stored string) (digests []string) {
	for _, image := range node.Images {
		if image.Reference != stored || oci.IsReplaced(stored, image.Digest) {
			continue
		}

		// The image has a substitute name only if keepReplacedImage found that an instance or backup needs it.
		kept := imageNames.Get(in, "id", oci.ReplacedName(stored, image.Digest))
		if kept == nil || kept.Workspace == "" { // not needed, or not a workspace's name
			continue
		}

		usedByInstance := memdb.First(ImageUsers(in, kept)) != nil
		if usedByInstance || !IsImageBackedUp(in, kept) {
			digests = append(digests, image.Digest)
		}
	}
	return digests
}

// keepReplacedImage stores an image that's losing its name under its oci.ReplacedName, if anything still needs it.
func (t *entryTx) keepReplacedImage(old *model.ImageName) {
	if !isImageNeeded(t, old) {
		return
	}

	replaced := *old
	replaced.Reference = oci.ReplacedName(old.Reference, old.Digest)
	replaced.ModifyIndex = t.index
	replaced.Setup = nil
	replaced.ExpiresAt = time.Time{}
	imageNames.Put(t, &replaced)
}

// noteImageUse queues an image for dropReplacedImages when an instance or backup stops needing it. before and after are
// the digests that the row needed before and after a write, or "" for none.
func (t *entryTx) noteImageUse(before, after string) {
	if before != "" && before != after {
		t.staleImages.add(before)
	}
}

// dropReplacedImages deletes the names of replaced images that nothing needs anymore, which lets nodes delete the
// images. It also renews any setup image (a cached build) that was in use until now. It runs after every command.
func (t *entryTx) dropReplacedImages() {
	for len(t.staleImages.ids) > 0 {
		digest := t.staleImages.next()
		for name := range imageNames.Scan(t, "digest", digest) {
			if oci.IsReplaced(name.Reference, name.Digest) && !isImageNeeded(t, name) {
				imageNames.Delete(t, name)
			} else {
				t.renewSetupImage(name)
			}
		}
	}
}

// isObsolete reports whether a node should delete an image because nobody can use it anymore: its workspace is deleted,
// it's an expired setup image, or it was replaced and nothing needs it.
func (v View) isObsolete(image model.NodeImage) bool {
	w := v.Workspace(oci.WorkspaceOf(image.Reference))
	if w != nil && !w.DeletedAt.IsZero() {
		return true
	}
	if v.isExpiredSetupImage(image) {
		return true
	}
	if !oci.IsReplaced(image.Reference, image.Digest) {
		return false
	}

	// A replaced image is obsolete once no name protects it. Its substitute name does. So does its original name,
	// because a node renames an image before the state learns of the import.
	protects := func(n *model.ImageName) bool { return oci.ReplacedName(n.Reference, n.Digest) == image.Reference }
	return memdb.Count(imageNames.Scan(v, "digest", image.Digest), protects) == 0
}
