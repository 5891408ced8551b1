package state

import (
	"iter"

	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// When an import takes the name of an imported image, the old image stays under its oci.ReplacedName, on its node and in
// imageNames, for as long as an instance needs it. So all jobs of an array use the same image.

// neededDigest returns the digest of the image that an instance needs for its runs, or to show its files; empty: none.
// An ended job needs none: it gets the present image of the name at its next start. inst may be nil.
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
		return name.Workspace == "" || name.Workspace == i.Workspace && (name.Owner == "" || name.Owner == i.Owner)
	})
}

// NeededImages returns the digests of a workspace's images on a node that instances in the scope still need. These
// images stay even if an import takes their names.
func NeededImages(in memdb.Reader, node *model.Node, scope oci.Scope) (digests []string) {
	for _, image := range node.Images {
		name := &model.ImageName{Digest: image.Digest, Workspace: scope.Workspace, Owner: scope.Owner}
		if scope.Workspace != "" && oci.WorkspaceOf(image.Reference) == scope.Workspace && memdb.First(ImageUsers(in, name)) != nil {
			digests = append(digests, image.Digest)
		}
	}
	return digests
}

// keepReplacedImage gives the image that loses its name another name, if an instance needs the image.
func (t *entryTx) keepReplacedImage(old *model.ImageName) {
	if memdb.First(ImageUsers(t, old)) != nil {
		n := *old
		n.Reference, n.ModifyIndex = oci.ReplacedName(old.Reference, old.Digest), t.index
		imageNames.Put(t, &n)
	}
}

// noteImageUse notes for dropReplacedImages that a written instance doesn't need an image any more.
func (t *entryTx) noteImageUse(old, now *model.Instance) {
	if digest := neededDigest(old); digest != "" && digest != neededDigest(now) {
		t.staleImages.add(digest)
	}
}

// dropReplacedImages deletes the names of the replaced images that no instance needs after this log entry.
func (t *entryTx) dropReplacedImages() {
	for len(t.staleImages.ids) > 0 {
		for name := range imageNames.Scan(t, "digest", t.staleImages.next()) {
			if oci.IsReplaced(name.Reference, name.Digest) && memdb.First(ImageUsers(t, name)) == nil {
				imageNames.Delete(t, name)
			}
		}
	}
}

// isObsolete reports whether a node has to delete an image: its workspace is deleted, or it is replaced and no instance
// needs it. A node renames an image before the state knows of the import, so the old name protects the image too.
func (v View) isObsolete(image model.NodeImage) bool {
	if w := v.Workspace(oci.WorkspaceOf(image.Reference)); w != nil && !w.DeletedAt.IsZero() {
		return true
	}
	protects := func(n *model.ImageName) bool { return oci.ReplacedName(n.Reference, n.Digest) == image.Reference }
	return oci.IsReplaced(image.Reference, image.Digest) && memdb.Count(imageNames.Scan(v, "digest", image.Digest), protects) == 0
}
