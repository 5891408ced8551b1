package state

import (
	"iter"
	"time"

	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// When an import takes the name of an imported image, the old image stays under its oci.ReplacedName, on its node and in
// imageNames, for as long as an instance or a backup needs it. So all jobs of an array use the same image.

// neededDigest returns the digest of the image that an instance needs for its runs; empty: none. An ended job stays
// pinned, but holds no image: once its image is deleted, it starts again only with --pull. inst may be nil.
func neededDigest(inst *model.Instance) string {
	if inst == nil || inst.Desired == model.DesiredDeleted || !inst.EndedAt.IsZero() {
		return ""
	}
	return inst.Spec.ImageDigest
}

// ImageUsers returns the instances that need the image to which a name points. A name belongs to the cluster, a
// workspace or one user, and only their instances count.
func ImageUsers(in memdb.Reader, name *model.ImageName) iter.Seq[*model.Instance] {
	return memdb.Filter(instances.Scan(in, "image", name.Digest), func(i *model.Instance) bool {
		return i.Group == "" && (name.Workspace == "" || name.Workspace == i.Workspace && (name.Owner == "" || name.Owner == i.Owner))
	})
}

// imageOfBackup returns the digest of the image that a restore of a backup needs; empty: none. b may be nil.
func imageOfBackup(b *model.Backup) string {
	if b == nil || b.Phase == model.BackupDeleting {
		return ""
	}
	return b.Origin.ImageDigest
}

// isImageNeeded reports whether an instance or a backup in the scope of a name needs its image.
func isImageNeeded(in memdb.Reader, name *model.ImageName) bool {
	return memdb.First(ImageUsers(in, name)) != nil || memdb.Count(backups.Scan(in, "image", name.Digest), func(b *model.Backup) bool {
		v := VolumeOfBackup(in, b)
		return v == nil || name.Workspace == "" || name.Workspace == v.Workspace && (name.Owner == "" || name.Owner == v.Owner)
	}) > 0
}

// removeImageName refuses to take the image away from an instance. For the backups of volumes, the image stays in its own backup.
func (t *entryTx) removeImageName(name *model.ImageName) error {
	_, shown := oci.CutScope(name.Reference)
	imageNames.Delete(t, name)
	for inst := range ImageUsers(t, name) {
		if !t.view().IsImportedImage(name.Digest, inst.Workspace, inst.Owner) {
			return model.Errorf(model.CodeConflict, "image %s is in use by %s (owned by %s)", shown, inst.Name, inst.Owner).
				Advise("Delete %s or change its image first", inst.Name)
		}
	}
	if memdb.First(ImageUsers(t, name)) != nil || !isImageNeeded(t, name) {
		return nil
	}
	if !IsImageBackedUp(t, name) {
		return model.Errorf(model.CodeConflict, "can't remove image %s until it's backed up: a volume backup depends on it", shown).
			Advise("To check for overdue backups: `berth status`")
	}
	t.keepReplacedImage(name)
	t.result.Notice = "a backup of image " + shown + " will be kept as long as a volume backup needs it"
	return nil
}

// NeededImages returns the digests of a workspace's images on a node that instances or backups in the scope still need. These
// images stay even if an import takes their names.
func NeededImages(in memdb.Reader, node *model.Node, scope oci.Scope) (digests []string) {
	for _, image := range node.Images {
		name := &model.ImageName{Digest: image.Digest, Workspace: scope.Workspace, Owner: scope.Owner}
		if scope.Workspace != "" && oci.WorkspaceOf(image.Reference) == scope.Workspace && isImageNeeded(in, name) {
			digests = append(digests, image.Digest)
		}
	}
	return digests
}

// keepReplacedImage gives the image that loses its name another name, if something needs the image.
func (t *entryTx) keepReplacedImage(old *model.ImageName) {
	if isImageNeeded(t, old) {
		n := *old
		n.Reference, n.ModifyIndex = oci.ReplacedName(old.Reference, old.Digest), t.index
		n.Setup, n.ExpiresAt = nil, time.Time{}
		imageNames.Put(t, &n)
	}
}

// noteImageUse notes for dropReplacedImages that a written instance or backup has stopped needing an image.
func (t *entryTx) noteImageUse(before, after string) {
	if before != "" && before != after {
		t.staleImages.add(before)
	}
}

// dropReplacedImages deletes the names of the replaced images that nothing needs after this log entry. It also
// records the last use of setup images.
func (t *entryTx) dropReplacedImages() {
	for len(t.staleImages.ids) > 0 {
		for name := range imageNames.Scan(t, "digest", t.staleImages.next()) {
			if oci.IsReplaced(name.Reference, name.Digest) && !isImageNeeded(t, name) {
				imageNames.Delete(t, name)
			} else {
				t.renewSetupImage(name)
			}
		}
	}
}

// isObsolete reports whether a node has to delete an image: its workspace is deleted, it expired, or it is replaced and
// no instance needs it. A node renames an image before the state knows of the import, so the old name protects the image too.
func (v View) isObsolete(image model.NodeImage) bool {
	if w := v.Workspace(oci.WorkspaceOf(image.Reference)); w != nil && !w.DeletedAt.IsZero() || v.isExpiredSetupImage(image) {
		return true
	}
	protects := func(n *model.ImageName) bool { return oci.ReplacedName(n.Reference, n.Digest) == image.Reference }
	return oci.IsReplaced(image.Reference, image.Digest) && memdb.Count(imageNames.Scan(v, "digest", image.Digest), protects) == 0
}
