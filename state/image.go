package state

import (
	"cmp"
	"fmt"
	"strings"

	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
	"berth/state/memdb"
)

// maxImageNames limits the number of cluster-wide image names.
const maxImageNames = 10_000

// imageNames maps the names of imported images to digests. Each name has a scope, which determines who can use it:
//
//   - the whole cluster, if Workspace is empty
//   - a workspace, if only Owner is empty
//   - otherwise one member, whose image is then "private"
//
// The key is the "stored name", which is the image reference with its scope added.
var imageNames = &memdb.Table[model.ImageName]{
	Name: TopicImageNames,
	Indexes: []memdb.Index[model.ImageName]{
		{Name: "id", Key: func(n *model.ImageName) []byte { return memdb.Key(n.Reference) }},
		{Name: "workspace", Key: func(n *model.ImageName) []byte { return memdb.Key(n.Workspace, n.Reference) }},
		{Name: "digest", Key: func(n *model.ImageName) []byte { return memdb.Key(n.Digest, n.Reference) }},
		{Name: "due", Key: func(n *model.ImageName) []byte { return dueKey(n.ExpiresAt, n.Reference) }},
	},
}

// NamedImage is an image's name and digest, as a server read them from an imported archive.
type NamedImage struct {
	Reference string            `cbor:"1,keyasint"`
	Digest    string            `cbor:"2,keyasint"` // empty to remove the name
	Setup     *model.SetupImage `cbor:"940,keyasint,omitempty"`
	Blobs     []model.ImageBlob `cbor:"4,keyasint,omitempty"`
}

// SetImageNames maps image names to digests for the whole cluster.
type SetImageNames struct {
	Images []NamedImage `cbor:"1,keyasint"`
}

func (c *SetImageNames) apply(t *entryTx) error {
	for _, image := range c.Images {
		if err := t.setImageName(oci.Scope{}, image); err != nil {
			return err
		}
	}
	return nil
}

// SetWorkspaceImageNames maps image names to digests within a workspace. If Owner is set, the names apply only to that
// member's instances, so that a member can't choose the images that others run. An ordinary member can only set a
// workspace-wide name by "publishing" an image, under one of the names set aside for them (see IsPublisherOf).
type SetWorkspaceImageNames struct {
	Workspace string       `cbor:"1,keyasint"`
	Owner     string       `cbor:"2,keyasint,omitempty"` // empty for the whole workspace
	Images    []NamedImage `cbor:"3,keyasint"`
}

func (c *SetWorkspaceImageNames) apply(t *entryTx) error {
	w, err := t.requireMember(c.Workspace)
	if err != nil {
		return err
	}

	// Any member can publish an image, but code inside a container can't. All other changes must pass checkOwner.
	fromContainer := t.env.Run != ""
	publishing := c.Owner == "" && !fromContainer && len(c.Images) == 1 &&
		t.view().IsPublisherOf(t.env.Principal, c.Workspace, c.Images[0].Reference)
	if !publishing {
		// checkOwner needs an object, so describe the names with a stand-in that has their scope.
		standIn := &model.ImageName{Workspace: c.Workspace, Owner: c.Owner, SavedBy: t.env.Instance}
		if err := checkOwner(t, t.env.Caller, standIn); err != nil {
			return err
		}
	}

	scope := oci.Scope{Workspace: c.Workspace, Owner: c.Owner}
	for _, image := range c.Images {
		settingName := image.Digest != "" // as opposed to removing it
		if settingName {
			if denial := checkArchived(w); denial != nil {
				return denial
			}
			if c.Owner != "" && c.Owner != t.env.Principal {
				return t.deniedError("you can't import a private image on behalf of " + c.Owner)
			}
		}

		if err := t.setImageName(scope, image); err != nil {
			return err
		}
	}
	return nil
}

// setImageName points a name in the given scope at image.Digest, or removes the name if the digest is empty.
func (t *entryTx) setImageName(scope oci.Scope, image NamedImage) error {
	return t.setImageNameFor(t.env.Caller, scope, image)
}

// setImageNameFor is like setImageName, but records by as the one who saved the image.
func (t *entryTx) setImageNameFor(by Caller, scope oci.Scope, image NamedImage) error {
	reference, err := oci.ParseReference(image.Reference)
	if err != nil {
		return model.InvalidField("reference", "%v", err)
	}

	name := reference.String()
	stored := scope.StoredName(name)
	if err := t.view().CheckImageReplacement(by, stored); err != nil {
		return err
	}

	old := imageNames.Get(t, "id", stored)
	t.result.Object = name

	// Events show this name. Other members can read them, and must not learn the digest of a private image.
	shown := name
	if scope.Owner != "" {
		shown, _, _ = strings.Cut(name, "@")
	}

	removing := image.Digest == ""
	if removing {
		if old == nil {
			return nil
		}
		if err := t.removeImageName(old); err != nil {
			return err
		}

		message := fmt.Sprintf("image name %s removed by %s", shown, cmp.Or(by.Principal, "berth"))
		if stranded := t.view().describeStrandedJobs(old); stranded != "" {
			message += "; " + stranded
		}
		t.addEvent(model.Event{Type: "image.unnamed", Object: shown, Workspace: scope.Workspace, Message: message})
		return nil
	}

	// Validate the new image.
	if _, err := reference.WithDigest(image.Digest); err != nil {
		return model.InvalidField("digest", "%v", err)
	}
	if err := t.view().CheckNotWithdrawn(name, image.Digest); err != nil {
		return err
	}
	if err := checkSetupSize(image.Setup); err != nil {
		return err
	}

	newClusterName := old == nil && scope == (oci.Scope{})
	if newClusterName && countRows(imageNames.Scan(t, "workspace", "")) >= maxImageNames {
		return model.Errorf(model.CodeConflict, "image limit reached (%d)", maxImageNames).
			Advise("To remove an image: `berth image rm IMAGE`")
	}

	// Instances and backups may still need the image that the name used to point to.
	if old != nil && old.Digest != image.Digest {
		t.keepReplacedImage(old)
	}

	// If a container saved the image, record which task or rank it was, so that the others can't replace the image.
	// For any other caller, the scope is empty.
	savedInScope := t.view().NameScope(by.Run, "" /* requested */)

	row := &model.ImageName{
		Reference:    stored,
		Digest:       image.Digest,
		User:         by.Principal,
		UpdatedAt:    t.at,
		ModifyIndex:  t.index,
		Workspace:    scope.Workspace,
		Owner:        scope.Owner,
		Setup:        image.Setup,
		Blobs:        image.Blobs,
		SavedBy:      by.Instance,
		SavedInScope: savedInScope,
	}
	imageNames.Put(t, row)
	t.renewSetupImage(row) // gives a setup image its expiry time

	message := fmt.Sprintf("image %s now points to %s (set by %s)", name, image.Digest, by.Principal)
	if scope.Owner != "" {
		message = fmt.Sprintf("private image %s saved by %s", shown, by.Principal)
	}
	t.addEvent(model.Event{Type: "image.named", Object: shown, Workspace: scope.Workspace, Message: message})
	return nil
}

// checkSetupSize returns an error if a setup image's record, which may be nil, is too large to store.
func checkSetupSize(setup *model.SetupImage) error {
	switch {
	case setup == nil:
		return nil
	case len(setup.Key) > model.MaxName:
		return model.InvalidField("key", "setup key is too long (max %d bytes)", model.MaxName)
	case len(setup.Step) > model.MaxName:
		return model.InvalidField("step", "setup step is too long (max %d bytes)", model.MaxName)
	case setup.Observation.Size() > setupcache.MaxObservationSize:
		return model.InvalidField("inputs", "too many paths (max %d bytes)", setupcache.MaxObservationSize)
	default:
		return nil
	}
}

// ImageName looks up an image by the name that nodes store it under. It returns nil if no image has that name.
func (v View) ImageName(stored string) *model.ImageName { return imageNames.Get(v.txn, "id", stored) }

// IsPublisherOf reports whether user may publish an image to the workspace under name. It must be one of the names set
// aside for that user (see oci.Reference.IsPublishedBy), and nobody else may have set it.
func (v View) IsPublisherOf(user, workspace, name string) bool {
	reference, err := oci.ParseReference(name)
	if err != nil || !reference.IsPublishedBy(user) {
		return false
	}

	stored := oci.Scope{Workspace: workspace}.StoredName(reference.String())
	old := v.ImageName(stored)
	return old == nil || old.User == user
}

// IsImportedImage reports whether the image with this digest was imported for owner's instances in a workspace, or for
// any member's if owner is empty. Registries may not have such an image, so its runs depend on a node that has it.
//
// Imports for other users don't count. Otherwise one user could import a common image, and make everyone else's runs of
// it wait for that node.
func (v View) IsImportedImage(digest, workspace, owner string) bool {
	applies := func(n *model.ImageName) bool { return isImageFor(n, workspace, owner) }
	return memdb.Count(imageNames.Scan(v.txn, "digest", digest), applies) > 0
}

// isImageFor reports whether a name applies to owner in a workspace, or to any of its members if owner is empty.
func isImageFor(n *model.ImageName, workspace, owner string) bool {
	if n.Workspace == "" {
		return true
	}
	return n.Workspace == workspace && (n.Owner == "" || owner == "" || n.Owner == owner)
}

// ImportScope returns the scope in which an image was imported for a user: the user's own, or else their workspace's.
// It returns the zero scope if the image was imported for the whole cluster, or not at all.
func (v View) ImportScope(digest string, user oci.Scope) (found oci.Scope) {
	for n := range imageNames.Scan(v.txn, "digest", digest) {
		if n.Workspace == "" {
			return oci.Scope{}
		}
		if n.Workspace != user.Workspace {
			continue
		}

		// The user's own name always wins. A workspace-wide name is used only if no private one has been found.
		own := n.Owner == user.Owner
		sharedFallback := n.Owner == "" && found.Owner == ""
		if own || sharedFallback {
			found = oci.Scope{Workspace: n.Workspace, Owner: n.Owner}
		}
	}
	return found
}

// ImageScope returns the scope in which a run's image was imported for the run's owner (see ImportScope).
func (v View) ImageScope(run *model.Run) oci.Scope {
	return v.ImportScope(run.Spec.ImageDigest, v.RunOwner(run))
}

// RunOwner returns a run's workspace and owner, which determine the imported images that it can use.
func (v View) RunOwner(run *model.Run) oci.Scope {
	if inst := v.Instance(run.Instance); inst != nil {
		return oci.Scope{Workspace: run.Workspace, Owner: inst.Owner}
	}
	return oci.Scope{Workspace: run.Workspace, Owner: run.User}
}

// canReturnTo reports whether a backup was made with another version of the instance's image, and the instance can go
// back to that version.
func (v View) canReturnTo(inst *model.Instance, origin model.BackupOrigin) bool {
	earlier := origin.ImageDigest
	current := inst.Spec.ImageDigest
	if earlier == "" || earlier == current || origin.Image != inst.Spec.Image {
		return false
	}
	isRankOrTask := inst.Group != "" || inst.Array != ""
	if isRankOrTask || v.WithdrawnImage(earlier) != nil {
		return false
	}

	// An imported version must still have a name that the owner can use.
	if v.IsImportedImage(earlier, inst.Workspace, inst.Owner) {
		return true
	}

	// Otherwise it has to be pulled again. If the current version was imported, the name doesn't refer to a registry.
	if v.IsImportedImage(current, inst.Workspace, inst.Owner) {
		return false
	}

	// Nor is the earlier version likely to be in a registry if it was imported for somebody else.
	importedByAnyone := memdb.First(imageNames.Scan(v, "digest", earlier)) != nil
	return !importedByAnyone
}
