package state

import (
	"fmt"
	"testing"
	"time"

	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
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
	after := func(days time.Duration, isObsolete bool) {
		t.Helper()
		tx.dropReplacedImages()
		tx.at = tx.at.Add(days * 24 * time.Hour)
		expectEqual(t, "tick", (&Tick{Part: TickParts()}).apply(tx), nil)
		expectEqual(t, "obsolete", tx.view().isObsolete(image), isObsolete)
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
