package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A restore never overwrites a volume. The instance only notes the copy (Instance.FromCopy), and its next run gets a new
// volume from the copy, on whichever node the run is placed.

// RestoreVolume lets an instance go on from a copy. The present volume is detached and kept. The instance must not have
// an active run, except on an unreachable node: that run is given up, and starts again elsewhere.
type RestoreVolume struct {
	Instance string `cbor:"1,keyasint"`
	Copy     string `cbor:"2,keyasint"`
}

func (c *RestoreVolume) apply(t *entryTx) error {
	old, err := t.instances.require(c.Instance)
	if err != nil {
		return err
	}
	if old.ID != c.Instance {
		return model.Errorf(model.CodeConflict, "each job of gang %s has its own volume: name a job, such as %s", old.JobName(), old.Name)
	}
	n := *old
	if err := t.volumes.startFromCopy(&n, c.Copy); err != nil {
		return err
	}
	from := copies.Get(t, "id", c.Copy)
	t.result.Object, t.result.Notice = n.ID, "instance "+n.Name+" goes on from the copy of "+words.Time(from.CreatedAt)
	if v := volumes.Get(t, "id", n.Volume); v != nil {
		loss := ", and lacks what was written since"
		if v.ID == from.Volume && !HasChangedSince(v, from) {
			loss = ", which has all its files"
		}
		t.result.Notice += fmt.Sprintf("%s; its old volume %s %s", loss, v.ID, t.volumes.setAside(&n))
	}
	t.instances.put(&n)
	t.addEventOf("instance.restored", &n, "", t.result.Notice)
	return t.runs.abandonActive(&n)
}

// startFromCopy checks that an instance may use a copy, and notes the copy. The caller writes inst.
func (t volumeRules) startFromCopy(inst *model.Instance, id string) error {
	c, v, err := t.requireCompleteCopy(id)
	switch {
	case err != nil:
		return err
	case v.Workspace != inst.Workspace || v.Owner != inst.Owner: // not even for admins: disks contain tokens
		return model.Errorf(model.CodeDenied, "only instances of %s in the same workspace can start from a copy of instance %s", v.Owner, v.Name)
	case inst.Array != "" || inst.JobArray != nil:
		return model.InvalidField("volume", "the jobs of an array can't start from a copy")
	case inst.Spec.VolumePath == "":
		return noDataDirError(inst)
	case inst.Resources.StorageMiB < c.SizeMiB:
		return shrinkError(c.SizeMiB, inst.Resources.StorageMiB)
	}
	inst.FromCopy = c.ID
	return nil
}

func (t volumeRules) requireCompleteCopy(id string) (*model.Copy, *model.Volume, error) {
	c, v, err := t.requireCopy(id)
	if err == nil && (!isComplete(c) || v.Purging) {
		err = model.Errorf(model.CodeConflict, "copy %s is being written or deleted", c.ID).Advise("`berth volume copies %s` lists the others", v.Name)
	}
	return c, v, err
}

// whyCopyIsUnusable returns why the next run of an instance can't get its volume from Instance.FromCopy now; empty: it
// can, or the instance doesn't start from a copy.
func whyCopyIsUnusable(in memdb.Reader, inst *model.Instance) (reason, message string) {
	if inst == nil || inst.FromCopy == "" {
		return "", ""
	}
	c := copies.Get(in, "id", inst.FromCopy)
	if c == nil || !isComplete(c) {
		return model.ReasonVolumeLost, fmt.Sprintf("the copy that it starts from is lost: choose another one (berth volume copies %s), "+
			"or start with an empty volume (berth start %[1]s --fresh-volume)", inst.Name)
	}
	if keeper := nodes.Get(in, "id", c.Keeper); keeper != nil && !keeper.Reachable {
		return reasonVolume, "the copy that it starts from is on node " + keeper.Name + ", which is unreachable"
	}
	return "", ""
}

// AdviseRestore returns how the instance of a volume can go on without the volume, as the end of a sentence.
func AdviseRestore(in memdb.Reader, v *model.Volume) string {
	c := newestCopy(in, v.ID, func(c *model.Copy) bool { return c.IsUsable() && (c.Keeper != v.Node || v.IsLost()) })
	if c == nil || v.Array != "" {
		return "start the instance with an empty one (berth start " + v.Name + " --fresh-volume)"
	}
	return fmt.Sprintf("go on from its copy of %s (berth volume restore %s --start)", words.Time(c.CreatedAt), v.Name)
}

// shownCopyLifetime is how long the volume of a ShowCopy stays.
const shownCopyLifetime = 24 * time.Hour

// ShowCopy restores a copy into a detached volume, from which its owner can get single files. The result is the id of
// this volume, which may exist already.
type ShowCopy struct {
	ID string `cbor:"1,keyasint"`
}

func (c *ShowCopy) apply(t *entryTx) error {
	from, v, err := t.volumes.requireCompleteCopy(c.ID)
	if err != nil {
		return err
	}
	for x := range volumes.Scan(t, "lasting", v.Workspace) {
		if x.ShowsCopy == from.ID && x.Owner == v.Owner && !x.Purging && !isOutOfReach(t, x) {
			t.result.Object = x.ID
			return nil
		}
	}
	n := &model.Volume{ID: t.derivedID(), Workspace: v.Workspace, Instance: v.Instance, Name: v.Name, Owner: v.Owner, ShowsCopy: from.ID,
		SizeMiB: from.SizeMiB, IdleMiB: max(1, from.DataMiB), CreatedAt: t.at,
		Detached: true, Policy: "retain:1", PurgeAt: t.at.Add(shownCopyLifetime), PurgeAnnounced: true}
	node, why := chooseTarget(t, n, from.IsFromWorker, v.Node) // this node has the image of the instance
	if node == nil {
		node, why = chooseTarget(t, n, from.IsFromWorker, "")
	}
	if node == nil {
		return model.Errorf(model.CodeConflict, "no node can open the copy of instance %s: %s", v.Name, why)
	}
	n.Node, n.Arrival = node.ID, &model.Arrival{Node: node.ID, Copy: from.ID, DataMiB: from.DataMiB}
	t.volumes.beginArrival(n)
	t.result.Object = n.ID
	return nil
}
