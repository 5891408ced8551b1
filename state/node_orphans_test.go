package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"berth/model"
	"berth/model/oci"
)

// A node deletes only the images of deleted workspaces, and only the containers that an operator has named.
func TestOrdersToDelete(t *testing.T) {
	tx := scratch(t)()
	image := oci.Scope{Workspace: "w0"}.StoredName("docker.io/library/demo:1")
	n := changeRow(tx, nodes, "n1", func(n *model.Node) {
		n.Images, n.Orphans = []model.NodeImage{{Reference: image}}, []model.Orphan{{Container: "c1"}}
	})
	reapRequests.Put(tx, &ReapOrphan{Node: "n1", Container: "c1"})
	reapRequests.Put(tx, &ReapOrphan{Node: "n1", Container: "gone"})
	tx.orphans.pruneReapRequests(n)
	expectEqual(t, "containers", fmt.Sprint(tx.view().NodeInstructions("n1").KillOrphans), "[c1]")
	for _, deletedAt := range []time.Time{{}, tx.at} {
		changeRow(tx, workspaces, "w0", func(w *model.Workspace) { w.DeletedAt = deletedAt })
		expectEqual(t, deletedAt, slices.Contains(tx.view().NodeInstructions("n1").DeleteImages, image), !deletedAt.IsZero())
	}
}

func TestAdoptionIsChecked(t *testing.T) {
	newTx := scratch(t)
	for _, c := range []struct {
		change func(*entryTx, *AdoptOrphan)
		want   model.Code
	}{
		{func(*entryTx, *AdoptOrphan) {}, ""},
		{func(_ *entryTx, c *AdoptOrphan) { c.Stamp.BootID = "other" }, model.CodeUnavailable},
		{func(tx *entryTx, _ *AdoptOrphan) {
			changeRow(tx, workspaces, "w0", func(w *model.Workspace) { w.KillSwitch = true })
		}, model.CodeKillSwitch},
		{func(tx *entryTx, _ *AdoptOrphan) {
			changeRow(tx, nodes, "n1", func(n *model.Node) { n.Cordoned = true })
		}, model.CodeConflict},
		{func(tx *entryTx, _ *AdoptOrphan) {
			changeRow(tx, instances, "i2", func(i *model.Instance) { i.Desired = model.DesiredDeleted })
		}, model.CodeConflict},
	} {
		tx := newTx()
		instances.Put(tx, &model.Instance{ID: "i2", Workspace: "w0", Owner: "root"})
		n := changeRow(tx, nodes, "n1", func(n *model.Node) {
			n.Orphans = []model.Orphan{{Container: "r2", Cluster: "c1", Instance: "i2", Started: n.Stamp}}
		})
		adopt := &AdoptOrphan{Node: "n1", Container: "r2", Stamp: new(n.Stamp)}
		c.change(tx, adopt)
		expectEqual(t, "adoption", model.CodeOf(adopt.apply(tx)), c.want)
	}
}
