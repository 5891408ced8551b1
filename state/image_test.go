package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
	"berth/test/support/tier"
)

func TestImportScope(t *testing.T) {
	newTx := scratch(t)
	own, shared := oci.Scope{Workspace: "w0", Owner: "anna"}, oci.Scope{Workspace: "w0"}
	for _, c := range []struct {
		imports []oci.Scope
		want    oci.Scope
	}{
		{[]oci.Scope{shared}, shared}, {[]oci.Scope{own, shared}, own}, {[]oci.Scope{shared, own}, own},
		{[]oci.Scope{{Workspace: "w1", Owner: "anna"}, {Workspace: "w1"}, {Workspace: "w0", Owner: "bob"}}, oci.Scope{}},
	} {
		tx := newTx()
		for i, s := range c.imports {
			imageNames.Put(tx, &model.ImageName{Reference: fmt.Sprint(i), Digest: "d", Workspace: s.Workspace, Owner: s.Owner})
		}
		expectEqual(t, c.imports, tx.view().ImportScope("d", own), c.want)
	}
}

func TestSetupImagesExpire(t *testing.T) {
	tx, anna := scratch(t)(), oci.Scope{Workspace: "w0", Owner: "anna"}
	image := model.NodeImage{Reference: anna.StoredName(setupcache.ImageName("demo", "job")), Digest: fmt.Sprintf("sha256:%064d", 1)}
	after := func(days time.Duration, obsolete bool) {
		t.Helper()
		tx.dropReplacedImages()
		tx.at = tx.at.Add(days * 24 * time.Hour)
		expectEqual(t, "tick", (&Tick{Part: TickParts()}).apply(tx), nil)
		expectEqual(t, "obsolete", tx.view().isObsolete(image), obsolete)
	}
	job := &model.Instance{ID: "job", Name: "job", Workspace: "w0", Owner: "anna"}
	instances.Put(tx, job)
	after(0, false) // saved, but not named yet
	named := NamedImage{Reference: setupcache.ImageName("demo", "job"), Digest: image.Digest, Setup: &model.SetupImage{}}
	expectEqual(t, "naming", tx.setImageName(anna, named), nil)
	instances.Delete(tx, job)
	after(29, false)
	box := &model.Instance{ID: "box", Name: "box", Workspace: "w0", Owner: "anna", Spec: model.RunSpec{ImageDigest: image.Digest}}
	instances.Put(tx, box)
	after(100, false)
	after(20, false)
	instances.Delete(tx, box)
	after(29, false)
	finished := &model.Instance{ID: "done", Name: "done", Workspace: "w0", Owner: "anna", Spec: box.Spec}
	finished.EndedAt = tx.at
	instances.Put(tx, finished)
	after(1, false)
	instances.Delete(tx, finished)
	after(29, false)
	after(1, true)
}

func TestOversizedSetupImage(t *testing.T) {
	newTx := scratch(t)
	long := strings.Repeat("a", model.MaxName+1)

	for want, setup := range map[string]*model.SetupImage{
		"setup key is too long":  {Key: long},
		"setup step is too long": {Step: long},
	} {
		image := NamedImage{Reference: "demo", Digest: fmt.Sprintf("sha256:%064d", 1), Setup: setup}
		err := newTx().setImageName(oci.Scope{Workspace: "w0", Owner: "anna"}, image)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestRemovePublishedImage(t *testing.T) {
	tier.Invariant(t)
	const name = "bob.berth/env:latest"
	digest := fmt.Sprintf("sha256:%064d", 1)
	workspace := oci.Scope{Workspace: "w0"}
	bob := oci.Scope{Workspace: "w0", Owner: "bob"}
	current := model.NodeImage{Reference: workspace.StoredName(name), Digest: digest}
	old := model.NodeImage{Reference: oci.ReplacedName(current.Reference, digest), Digest: digest}

	addInstance := func(tx *entryTx, owner string) {
		spec := model.RunSpec{ImageDigest: digest}
		instances.Put(tx, &model.Instance{ID: owner, Name: "box-" + owner, Workspace: "w0", Owner: owner, Spec: spec})
	}
	addBackup := func(tx *entryTx, owner string) {
		volumes.Put(tx, &model.Volume{ID: owner, Name: owner, Workspace: "w0", Owner: owner})
		subject := model.Subject{Kind: model.SubjectVolume, ID: owner}
		backups.Put(tx, &model.Backup{ID: owner, Subject: subject, Origin: model.BackupOrigin{ImageDigest: digest}})
	}

	newTx := scratch(t)
	for _, c := range []struct {
		what               string
		namedBy            string
		instances, backups []string // by owner
		hasPrivateName     bool     // bob still has the image that he published
		refusal            string
		kept, charged      bool
	}{
		{what: "unused", namedBy: "bob", charged: true}, // if a node still had it
		{what: "colleague's instance", namedBy: "bob", instances: []string{"anna"}, kept: true},
		{what: "colleague's backup", namedBy: "bob", backups: []string{"anna"}, kept: true},
		{what: "own instance", namedBy: "bob", instances: []string{"anna", "bob"}, refusal: "in use by box-bob"},
		{what: "own backup", namedBy: "bob", backups: []string{"anna", "bob"}, refusal: "until it's backed up"},
		{what: "both", namedBy: "bob", instances: []string{"anna"}, backups: []string{"bob"}, kept: true, charged: true},
		{what: "colleague's backup, and own instance under the private name", namedBy: "bob", instances: []string{"bob"},
			backups: []string{"anna"}, hasPrivateName: true, kept: true, charged: true},
		{what: "admin's import", namedBy: "adam", instances: []string{"anna"}, refusal: "in use by box-anna"},
	} {
		t.Run(c.what, func(t *testing.T) {
			tx := newTx()
			row := &model.ImageName{Reference: current.Reference, Digest: digest, Workspace: "w0", User: c.namedBy}
			imageNames.Put(tx, row)
			if c.hasPrivateName {
				imageNames.Put(tx, &model.ImageName{Reference: bob.StoredName("env:latest"), Digest: digest, Workspace: "w0", Owner: "bob"})
			}
			for _, owner := range c.instances {
				addInstance(tx, owner)
			}
			for _, owner := range c.backups {
				addBackup(tx, owner)
			}

			err := tx.removeImageName(row)
			if c.refusal != "" {
				if err == nil || !strings.Contains(err.Error(), c.refusal) {
					t.Errorf("got %v, want a refusal with %q", err, c.refusal)
				}
				return
			}
			expectEqual(t, "error", err, nil)

			before := &model.Node{Images: []model.NodeImage{current}}
			expectEqual(t, "kept on the node", len(ImagesToKeep(tx, before, current.Reference)) > 0, c.kept)
			expectEqual(t, "obsolete", tx.view().isObsolete(old), !c.kept)

			after := &model.Node{Images: []model.NodeImage{old}}
			expectEqual(t, "counts for bob", len(NeededImages(tx, after, bob)) > 0, c.charged)
		})
	}
}
