package state

import (
	"cmp"
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// volumes has the directories of instances on the disks of nodes. A row is deleted only after
// the node has confirmed the deletion of the directory.
var volumes = &memdb.Table[model.Volume]{
	Name:   "volumes",
	IsCold: holdsFinalResults,
	Indexes: []memdb.Index[model.Volume]{
		{Name: "id", Key: func(v *model.Volume) []byte { return memdb.Key(v.ID) }},
		{Name: "workspace", Key: func(v *model.Volume) []byte { return memdb.Key(v.Workspace, v.ID) }},
		{Name: "node", Key: func(v *model.Volume) []byte { return memdb.Key(v.Node, v.ID) }},
		// orders: by node, the volumes that the node has to send, delete or trim
		{Name: "orders", Key: func(v *model.Volume) []byte {
			return memdb.KeyIf(v.IsMoving() || v.Purging && (!v.KeepsBackups() || !v.IsLost()) || v.TrimIndex != 0, v.Node, v.ID)
		}},
		// backed-up: by node, the volumes that get regular backups
		{Name: "backed-up", Key: func(v *model.Volume) []byte { return memdb.KeyIf(getsBackups(v), v.Node, v.ID) }},
		{Name: "job", Key: func(v *model.Volume) []byte {
			return memdb.KeyIf(v.Job != "", v.Job, taskOrEmpty(v.Job, v.Instance), v.ID)
		}},
		// lasting: the volumes that don't expire with a job
		{Name: "lasting", Key: func(v *model.Volume) []byte { return memdb.KeyIf(v.Job == "", v.Workspace, v.ID) }},
		{Name: "detached", Key: func(v *model.Volume) []byte { return memdb.KeyIf(v.Detached, v.Workspace, v.ID) }},
		{Name: "retained", Key: func(v *model.Volume) []byte { return memdb.KeyIf(v.Detached && v.Policy == "retain", v.Node, v.ID) }},
		{Name: "file", Key: func(v *model.Volume) []byte { return memdb.KeyIf(v.File != "", v.File) }},
		// move: by the node that receives the volume
		{Name: "incoming", Key: func(v *model.Volume) []byte {
			if v.Incoming == nil {
				return nil
			}
			return memdb.Key(v.Incoming.Node, v.ID)
		}},
		// due: by the time at which the command Tick announces or orders the deletion
		{Name: "due", Key: func(v *model.Volume) []byte { return dueKey(volumeDueAt(v), v.ID) }},
	},
}

// reasonVolume is the reason of a run that waits for its volume.
const reasonVolume = "waiting_for_volume"

// aboutToResume is the message of a run that waits for the Tick after which it starts from a backup.
const aboutToResume = "about to resume from backup"

// needsVolume reports whether a run uses a volume at all.
func needsVolume(run *model.Run) bool {
	return run.Spec.VolumePath != "" && run.Resources.StorageMiB > 0
}

// VolumeOf returns the volume that a run needs. The result is nil if the run has no volume, or
// if the run is the restart of a job that gives up the volume, for example because its node is gone.
func VolumeOf(in memdb.Reader, run *model.Run) *model.Volume {
	if whyVolumeIsLeft(in, run) != "" {
		return nil
	}
	return instanceVolume(in, run)
}

// instanceVolume returns the present volume of a run's instance. The result is nil if the instance has no volume, or
// if the run doesn't use a volume.
func instanceVolume(in memdb.Reader, run *model.Run) *model.Volume {
	if !needsVolume(run) {
		return nil
	}
	inst := instances.Get(in, "id", run.Instance)
	if inst == nil || inst.Volume == "" {
		return nil
	}
	return volumes.Get(in, "id", inst.Volume)
}

// volumeOfFile returns the volume with a FileID, or nil.
func volumeOfFile(in memdb.Reader, file string) *model.Volume {
	if v := volumes.Get(in, "id", file); v != nil && v.File == "" {
		return v
	}
	return volumes.Get(in, "file", file)
}

// orphanUsingVolume returns the container that uses a volume and belongs to no known run, or nil. The node leaves such a
// container running ("quarantined").
func orphanUsingVolume(in memdb.Reader, v *model.Volume) *model.Orphan {
	for _, o := range cmp.Or(nodes.Get(in, "id", v.Node), &model.Node{}).Orphans {
		if o.Volume == v.FileID() {
			return &o
		}
	}
	return nil
}

// runUsingVolume returns the run that may have a volume mounted: an active run, or an ended run
// whose node hasn't released its devices. It returns nil if there is none.
func runUsingVolume(in memdb.Reader, v *model.Volume) *model.Run {
	if v.Incoming != nil {
		return runs.Get(in, "id", v.Incoming.Run)
	}
	return memdb.First(memdb.Filter(runs.Scan(in, "node", v.Node), func(run *model.Run) bool { return run.Volume == v.ID }))
}

// VolumeBlocker returns why a run can't use its volume or its inputs now, on any node; empty: it can.
func VolumeBlocker(in View, run *model.Run) (reason, message string) {
	if run.Replaces != "" && wasRequeuedForInputs(in.Run(run.Replaces)) {
		if why := whyInputsAreOffline(in, run); why != "" {
			return model.ReasonNodeUnreachable, why
		}
	}

	if resumeSetOf(in, run) != nil {
		return reasonVolume, aboutToResume
	}

	v := instanceVolume(in, run)
	// A job that leaves its node still waits for a volume that it can take along.
	if v != nil && v.Incoming == nil && whyVolumeIsLeft(in, run) != "" && (whySourceIsUnusable(in, v) != "" || isHeldByStuckRun(in, v)) {
		v = nil
	}
	return whyVolumeIsUnusable(in, v, run)
}

// whyVolumeIsUnusable returns why a run can't use a volume now; empty: it can. v is nil if the run gets a new volume.
func whyVolumeIsUnusable(in memdb.Reader, v *model.Volume, run *model.Run) (reason, message string) {
	if v == nil {
		return whyBackupIsUnusable(in, instances.Get(in, "id", run.Instance))
	}

	switch node, user, orphan := nodeName(in, v.Node), runUsingVolume(in, v), orphanUsingVolume(in, v); {
	case v.IsLost() && removedNodes.Get(in, "id", v.Node) != nil:
		return model.ReasonVolumeLost, fmt.Sprintf("volume was lost when node %s was removed. To continue, %s", node, AdviseRestore(in, v))
	case v.IsLost():
		return model.ReasonVolumeLost, fmt.Sprintf("volume is missing from node %s. Reattach the disk, or %s", node, AdviseRestore(in, v))
	case v.Incoming != nil:
		return reasonVolume, "waiting for the volume to move to node " + nodeName(in, v.Incoming.Node)
	case user != nil && IsOutOfReach(in, v):
		return reasonVolume, fmt.Sprintf("volume is on unreachable node %s. Wait for the node, or %s", node, AdviseRestore(in, v))
	case user != nil:
		return reasonVolume, "waiting for the previous run to release the volume on node " + node
	case orphan != nil:
		return reasonVolume, fmt.Sprintf("volume is in use by a quarantined container. "+
			"Wait for it to exit, or ask a cluster admin to run berth admin node reap %s %s", node, orphan.Container)
	}
	return "", ""
}

// plan returns the volume that a run would have on a node: the instance's volume, moved and grown if necessary, or a new
// one. Nothing is written. The volume is nil if the run doesn't use one.
func (t volumeRules) plan(node *model.Node, run *model.Run) (v *model.Volume, reason, message string) {
	inst := instances.Get(t, "id", run.Instance)
	old := instanceVolume(t, run)
	if inst == nil || !needsVolume(run) {
		return nil, "", ""
	}
	if resumeSetOf(t, run) != nil {
		return nil, reasonVolume, aboutToResume
	}

	// An adopted run has a container, and so a volume, already.
	mayBeIncoming := run.Volume == "" && (node.Role == model.NodeWorker || MayGoToServers(t, inst))
	if old == nil {
		return t.planNew(inst, node, run, mayBeIncoming)
	}

	n := *old
	n.SizeMiB = max(n.SizeMiB, run.Resources.StorageMiB)
	switch {
	case old.Incoming != nil: // the run waits for the outcome
	case old.Node != node.ID && mayBeIncoming && MayMove(t, old, t.at) && !isHeldByStuckRun(t, old):
		n.Incoming = &model.Move{Node: node.ID, Run: run.ID, DataMiB: old.PromisedMiB()}
	case (old.Node != node.ID || old.IsLost()) && (whyVolumeIsLeft(t, run) != "" || MayFollowGang(t, run)): // failover to a new volume
		return t.planNew(inst, node, run, mayBeIncoming)
	case old.Node != node.ID && removedNodes.Get(t, "id", old.Node) == nil:
		return nil, reasonVolume, fmt.Sprintf("waiting for node %s, which has the volume", nodeName(t, old.Node))
	default:
		n.IdleMiB = 0
	}

	if reason, message = whyVolumeIsUnusable(t, old, run); reason != "" {
		return nil, reason, message
	}
	return &n, "", ""
}

// awaitsVolume reports whether a placed run waits for the move of its volume.
func awaitsVolume(in memdb.Reader, run *model.Run) bool {
	v := volumes.Get(in, "id", run.Volume)
	return v != nil && v.Incoming != nil && v.Incoming.Run == run.ID
}

// isHeldByStuckRun reports whether a volume belongs to an ended run whose GPUs its node can't release.
func isHeldByStuckRun(in memdb.Reader, v *model.Volume) bool {
	user := runUsingVolume(in, v)
	return user != nil && user.Phase.IsTerminal() && !isReleasing(in, user)
}

// planNew returns a new volume for a run, which is empty or comes from the backup that the instance starts from.
func (t volumeRules) planNew(inst *model.Instance, node *model.Node, run *model.Run, mayBeIncoming bool) (v *model.Volume, reason, message string) {
	v = &model.Volume{
		ID:        cmp.Or(run.Volume, run.ID),
		Workspace: run.Workspace,
		Instance:  inst.ID,
		Name:      inst.Name,
		Node:      node.ID,
		SizeMiB:   run.Resources.StorageMiB,
		Owner:     inst.Owner,
		Policy:    storagePolicy(inst),
		CreatedAt: t.at,
		OnDisk:    run.Volume != "",
		Array:     inst.Array,
	}

	if inst.Kind == model.KindJob {
		v.Job, v.Scope = cmp.Or(inst.Array, inst.ID), inst.JobScope()
	}
	if inst.FromBackup == "" || v.OnDisk {
		return v, "", ""
	}
	if reason, message = whyBackupIsUnusable(t, inst); reason != "" {
		return nil, reason, message
	}
	if !mayBeIncoming {
		return nil, reasonVolume, "node " + node.Name + " " + WhyServersRefuse(t, inst)
	}

	if volumes.Get(t, "id", v.ID) != nil { // the run had created that volume in a state that is lost
		v.ID = t.derivedID()
	}

	c := backups.Get(t, "id", inst.FromBackup)
	v.SizeMiB = max(v.SizeMiB, c.SizeMiB)
	v.Incoming = &model.Move{Node: node.ID, Backup: c.ID, Run: run.ID, DataMiB: c.DataMiB}
	return v, "", ""
}

// storagePolicy returns what happens to the volume after the deletion of the instance. The
// template's policy was copied into the instance.
func storagePolicy(inst *model.Instance) string {
	return cmp.Or(inst.StoragePolicy, model.DefaultStoragePolicy)
}

// attach gives a run the volume that plan has returned. A new volume of a job gets the upload of the job.
func (t volumeRules) attach(v *model.Volume, run *model.Run) {
	if old := instanceVolume(t, run); old != nil && old.ID != v.ID {
		t.replace(old, run)
	}

	run.Volume = v.ID
	t.outdateResults(v.ID)
	if old := volumes.Get(t, "id", v.ID); v.Incoming != nil {
		t.beginMove(v)
	} else if old == nil || *old != *v {
		t.put(v)
	}

	if inst := instances.Get(t, "id", run.Instance); inst.Volume != v.ID {
		n := *inst
		n.Volume = v.ID
		if v.OnDisk { // of an adopted container
			n.FromBackup = ""
		}
		if code := jobUploadOf(inst); code != nil && !v.OnDisk && v.Incoming == nil {
			n.Spec.Upload, run.Spec.Upload = code, code
		}
		t.instances.put(&n)
	}
}

// replace detaches the volume that a job leaves behind, and tells the users. run is being placed on another node, and
// is written by the caller.
func (t volumeRules) replace(old *model.Volume, run *model.Run) {
	inst := *instances.Get(t, "id", run.Instance)
	why := cmp.Or(whyVolumeIsLeft(t, run), "has no room for this rank of the gang")
	message := fmt.Sprintf("%s got a new volume on node %s because node %s %s. ", inst.Name, nodeName(t, run.Node), nodeName(t, old.Node), why)
	if inst.Spec.Upload != nil || jobUploadOf(&inst) != nil {
		message += "Uploaded files will be copied to the new volume. "
	}

	message += fmt.Sprintf("Files that earlier runs wrote to %s aren't on the new volume. The old volume (%s) ", run.Spec.VolumePath, old.ID)
	t.keepWithJob(old)
	if removedNodes.Get(t, "id", old.Node) != nil {
		message += "was lost with the node"
	} else {
		message += "will be kept until the job is deleted. Once the node is available, berth job results " + inst.Name + " will include the results on this volume"
		if old.Array == "" {
			message += ", and you can open it with berth up NAME --volume " + old.ID
		}
	}

	run.ReplacedVolume = old.ID
	t.addEventOf("run.volume_replaced", run, model.ReasonVolumeLost, message)
}

// keepWithJob detaches a volume that a job leaves behind. The volume stays until the job is deleted.
func (t volumeRules) keepWithJob(v *model.Volume) {
	if isGone(t, v) {
		volumes.Delete(t, v)
		return
	}
	n := *v
	n.Detached = true
	n.AwaitsMember = false
	n.Policy = model.PolicyWithJob
	t.put(&n)
	t.addDetachedEvent(&n, "will be kept until the job is deleted")
}

// attachDetached gives a new instance a detached volume of its workspace, or lets it start from a backup. The instance's owner
// becomes the owner of the volume.
func (t volumeRules) attachDetached(inst *model.Instance, id string) error {
	v := volumes.Get(t, "id", id)
	if b := backups.Get(t, "id", id); v == nil && b != nil && b.Subject.IsDisk() {
		return t.startFromBackup(inst, id)
	}
	if v == nil || v.Workspace != inst.Workspace {
		return model.InvalidField("volume", "%.40q not found in this workspace. To list volumes: berth volume ls", id)
	}
	if err := checkOwner(t, t.env.Caller, v); err != nil {
		return err
	}

	switch {
	case v.Array != "" || inst.JobArray != nil:
		return model.InvalidField("volume",
			"can't attach volumes to or from an array (each task has its own). To download results: berth job results NAME")
	case !v.Detached:
		return model.Errorf(model.CodeConflict, "volume %s is already attached to instance %s", v.ID, v.Name)
	case v.Purging:
		return model.Errorf(model.CodeConflict, "%s", withKeptBackup(t, v, "volume "+v.ID+" is being deleted"))
	case v.Incoming != nil && !v.IsMoving():
		return model.Errorf(model.CodeConflict, "volume %s is being restored", v.ID).Advise("Try again when the restore finishes")
	case v.IsLost():
		return model.Errorf(model.CodeConflict, "volume %s is missing from node %s: %s", v.ID, nodeName(t, v.Node), v.Message)
	case inst.Spec.VolumePath == "":
		return noDataDirError(inst)
	case inst.Resources.StorageMiB < v.SizeMiB:
		return shrinkError(v.SizeMiB, inst.Resources.StorageMiB)
	}

	n := *v
	n.Instance, n.Name, n.Owner, n.Policy, n.Scope = inst.ID, inst.Name, inst.Owner, storagePolicy(inst), inst.JobScope()
	n.Detached = false
	n.PurgeAnnounced = false
	n.PurgeAt = time.Time{}
	n.Job = ""
	n.AwaitsNode = false
	n.ShowsBackup = ""
	t.put(&n)
	t.addEventOf("volume.attached", &n, "", fmt.Sprintf("volume %s attached to instance %s", v.Name, inst.Name))
	inst.Volume = v.ID
	return nil
}

// followInstance copies the name and the storage policy of an instance to its volume.
func (t volumeRules) followInstance(inst *model.Instance) {
	if v := volumes.Get(t, "id", inst.Volume); v != nil && (v.Name != inst.Name || v.Policy != storagePolicy(inst)) {
		n := *v
		n.Name, n.Policy = inst.Name, storagePolicy(inst)
		t.put(&n)
	}
}

func (t volumeRules) put(v *model.Volume) {
	v.UpdatedAt = t.at
	v.ModifyIndex = t.index
	t.expireWithWorkspace(v)
	t.followDeletion(v)
	if v.IsErased() && removedNodes.Get(t, "id", v.Node) != nil { // no node can confirm the deletion
		volumes.Delete(t, v)
		return
	}

	volumes.Put(t, v)
	if v.IsLost() && !v.Purging {
		t.offerWithdrawnBackup(v)
	}
}

// isGone reports whether nothing is left of a volume: its node was removed, and it has no backup.
func isGone(in memdb.Reader, v *model.Volume) bool {
	return removedNodes.Get(in, "id", v.Node) != nil && !hasBackup(in, v)
}

// require returns a volume that the caller may change. Callers outside of the workspace get the same error as for an
// unknown id.
func (t volumeRules) require(id string) (*model.Volume, error) {
	v := volumes.Get(t, "id", id)
	if v == nil || !t.isMemberOf(v.Workspace) {
		return nil, model.Errorf(model.CodeNotFound, "volume %.40q not found", id)
	}
	return v, checkOwner(t, t.env.Caller, v)
}

// requireDetached returns a detached volume that the caller may change.
func (t volumeRules) requireDetached(id string) (*model.Volume, error) {
	v, err := t.require(id)
	if err != nil {
		return nil, err
	}
	if !v.Detached {
		return nil, model.Errorf(model.CodeConflict, "volume %s is attached to instance %s", v.ID, v.Name).
			Advise("The volume's storage policy (%s) takes effect when you delete the instance", v.Policy)
	}
	return v, nil
}

// shrinkError refuses a size below that of an existing volume.
func shrinkError(sizeMiB, askedMiB int64) error {
	asked, has := words.Sizes(askedMiB, sizeMiB)
	return model.InvalidField("resources.storage_mib", "can't shrink the volume from %s to %s", has, asked)
}

func noDataDirError(inst *model.Instance) error {
	return model.InvalidField("volume", "template %s has no data directory, so it can't have a volume", inst.Template.Name)
}
