package state

import (
	"fmt"
	"testing"

	"berth/model"
	"berth/state/memdb"
)

// Only a cluster without objects takes the snapshot of another cluster.
func TestRestorableClusters(t *testing.T) {
	w := newWorld(t)
	w.play("init")
	empty := w.store.View()
	for name, add := range map[string]func(*memdb.Txn){
		"":          func(*memdb.Txn) {},
		"workspace": func(txn *memdb.Txn) { workspaces.Put(txn, &model.Workspace{ID: "w1"}) },
		"run":       func(txn *memdb.Txn) { runs.Put(txn, &model.Run{ID: "r"}) },
		"volume":    func(txn *memdb.Txn) { volumes.Put(txn, &model.Volume{ID: "v"}) },
	} {
		txn := empty.txn.Fork()
		add(txn)
		expectEqual(t, name, View{txn: txn}.CheckRestorable(&model.Cluster{ID: "other", Version: 1}) == nil, name == "")
	}
	expectEqual(t, "no cluster", model.CodeOf(empty.CheckRestorable(nil)), model.CodeInvalid)
	expectEqual(t, "newer version", model.CodeOf(empty.CheckRestorable(&model.Cluster{ID: "c1", Version: Version + 1})), model.CodeInvalid)
}

func TestRestoreWithLaterObjects(t *testing.T) {
	newTx := scratch(t)
	present, saved := newTx(), newTx()
	workspaces.Put(saved, &model.Workspace{ID: "ended", DeletedAt: saved.at})
	workspaces.Put(present, &model.Workspace{ID: "new", Slug: "new"})
	workspaces.Put(present, &model.Workspace{ID: "deleted", Slug: "deleted", DeletedAt: present.at})
	workspaces.Put(present, &model.Workspace{ID: "default", Slug: "other", IsDefault: true})
	volumes.Put(saved, &model.Volume{ID: "old"})
	volumes.Put(present, &model.Volume{ID: "old"})
	volumes.Put(present, &model.Volume{ID: "new"})
	changeRow(present, instances, "i1", func(i *model.Instance) { i.Desired = model.DesiredDeleted })
	plan := PreviewRestore(present.view(), saved.view())
	expectEqual(t, "preview", fmt.Sprint(plan.LostWorkspaces, plan.LostVolumes, plan.RestoredInstances, plan.Replaced.Instances), "[new] [new] [default/i1] 0")

	for _, w := range []string{"w0", "new", "ended"} {
		authorizedKeys.Put(present, &model.AuthorizedKeys{Workspace: w})
		imageNames.Put(present, &model.ImageName{Reference: w, Workspace: w})
	}
	saved.restorer.reconcile(present.view())
	for w, want := range map[string]bool{"w0": true, "new": false, "ended": false} {
		expectEqual(t, "SSH keys in "+w, saved.view().AuthorizedKeys(w, "") != nil, want)
		expectEqual(t, "image in "+w, saved.view().ImageName(w) != nil, w != "new")
	}

	tx := newTx()
	meta.Put(saved, &position{Index: tx.index})
	tx.restorer.replaceState(newDatabase(), saved.Txn)
	expectEqual(t, "index after a snapshot with the same index", tx.index, saved.index+1)
}

func TestRestoreShowsTheVolumeOfAHandedOverArray(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	w.start(0, 0)
	w.end(0, "succeeded exit=0")
	w.want("save")
	w.want("TransferInstance ID=s To=bob NewID=given", "] ok")
	w.want("restore-saved", "changed owner to bob")
	expectEqual(t, "the array that hides the volume", volumes.Last(w.store.View()).Array, "")
}

// An admin can share a job's results again, but only its owner can share the files that berth collected.
func TestRestoreKeepsCollectedResultsPrivate(t *testing.T) {
	newTx := scratch(t)
	present := newTx()
	saved := newTx()
	changeRow(present, instances, "i1", func(i *model.Instance) { i.ResultsAccess = model.ResultsMembers })
	changeRow(saved, instances, "i1", func(i *model.Instance) {
		i.ResultsAccess = model.ResultsMembers
		i.SharesCollected = true
	})

	saved.restorer.reconcile(present.view())
	expectEqual(t, "collected files are shared", saved.view().Instance("i1").SharesCollected, false)
}
