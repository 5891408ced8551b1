package state

import (
	"cmp"
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A volume is an instance's persistent directory, stored in a file on one node's disk. This file decides which volume a
// run gets, and whether the run has to wait for it. A volume can be:
//
//   - detached, once its instance no longer uses it
//   - purging, while its node is deleting it
//   - lost, if it has disappeared from its node
//   - incoming, while its data is being copied to a node, either from another node or from a backup
//
// A job can "fail over", which means that it restarts on another node with a new volume, for example because the old
// node is gone. So can a service.
//
// A node may have a container that belongs to no known run, for example after the cluster was restored from a snapshot.
// An operator can "adopt" such a container, which creates a run for it. That run comes with the container's volume.

// volumes holds all volumes. A row is deleted only after the node has confirmed that the volume's file is gone.
var volumes = &memdb.Table[model.Volume]{
	Name:   "volumes",
	IsCold: holdsFinalResults, // these rows are rarely read, so they can be stored compressed
	Indexes: []memdb.Index[model.Volume]{
		{Name: "id", Key: func(v *model.Volume) []byte { return memdb.Key(v.ID) }},
		{Name: "workspace", Key: func(v *model.Volume) []byte { return memdb.Key(v.Workspace, v.ID) }},
		{Name: "node", Key: func(v *model.Volume) []byte { return memdb.Key(v.Node, v.ID) }},

		// The volumes that each node has to send, delete or trim.
		{Name: "instructions", Key: func(v *model.Volume) []byte {
			return memdb.KeyIf(needsInstruction(v), v.Node, v.ID)
		}},

		// The volumes on each node that are backed up regularly.
		{Name: "backed-up", Key: func(v *model.Volume) []byte { return memdb.KeyIf(getsBackups(v), v.Node, v.ID) }},

		// The volumes that expire with a job, by job and task.
		{Name: "job", Key: func(v *model.Volume) []byte {
			return memdb.KeyIf(v.Job != "", v.Job, taskOrEmpty(v.Job, v.Instance), v.ID)
		}},

		// The volumes that don't expire with a job.
		{Name: "lasting", Key: func(v *model.Volume) []byte { return memdb.KeyIf(v.Job == "", v.Workspace, v.ID) }},

		{Name: "detached", Key: func(v *model.Volume) []byte { return memdb.KeyIf(v.Detached, v.Workspace, v.ID) }},

		// The detached volumes on each node that are kept until someone deletes them.
		{Name: "retained", Key: func(v *model.Volume) []byte {
			return memdb.KeyIf(v.Detached && v.Policy == "retain", v.Node, v.ID)
		}},

		// The volumes that have been moved, by file name. Any other volume's file is named after its ID.
		{Name: "file", Key: func(v *model.Volume) []byte { return memdb.KeyIf(v.File != "", v.File) }},

		// The volumes that are being moved or restored, by receiving node.
		{Name: "incoming", Key: func(v *model.Volume) []byte {
			if v.Incoming == nil {
				return nil
			}
			return memdb.Key(v.Incoming.Node, v.ID)
		}},

		// The volumes that are scheduled for deletion, ordered by when the next step is due (see volumeDueAt).
		{Name: "due", Key: func(v *model.Volume) []byte { return dueKey(volumeDueAt(v), v.ID) }},
	},
}

// needsInstruction reports whether a volume's node has to send it to another node, delete it, or trim it (delete
// unneeded files from it).
func needsInstruction(v *model.Volume) bool {
	if v.IsMoving() || v.TrimIndex != 0 {
		return true
	}

	// A deleted volume stays in the table for as long as its backups are kept. Once its file is gone, it's marked as
	// lost, and its node has nothing left to delete.
	fileAlreadyGone := v.KeepsBackups() && v.IsLost()
	return v.Purging && !fileAlreadyGone
}

// Special values of Volume.IdleMiB, which is otherwise the disk space that an unused volume takes up.
const (
	idleMiBInUse = 0 // a run may be using the volume, so its full size counts toward the node's used storage
	minIdleMiB   = 1 // the smallest value that marks a volume as idle
)

// reasonVolume is the Reason of a run that is waiting for its volume.
const reasonVolume = "waiting_for_volume"

// aboutToResume is the Message of a run that will start from a backup once the next Tick command is applied.
const aboutToResume = "about to resume from backup"

// needsVolume reports whether a run uses a volume at all.
func needsVolume(run *model.Run) bool {
	return run.Spec.VolumePath != "" && run.Resources.StorageMiB > 0
}

// VolumeOf returns the volume that a run needs. It returns nil if the run has no volume, or if it's failing over and
// leaving the volume behind.
func VolumeOf(in memdb.Reader, run *model.Run) *model.Volume {
	if failoverReason(in, run) != "" {
		return nil
	}
	return instanceVolume(in, run)
}

// instanceVolume returns the current volume of a run's instance. It returns nil if the instance has no volume or the
// run doesn't use one.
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

// volumeOfFile returns the volume whose FileID is file, or nil if there is none.
func volumeOfFile(in memdb.Reader, file string) *model.Volume {
	// A volume's file is named after its ID until the volume is moved, which sets File.
	if v := volumes.Get(in, "id", file); v != nil && v.File == "" {
		return v
	}
	return volumes.Get(in, "file", file)
}

// orphanUsingVolume returns the container that is using v but belongs to no known run, or nil if there is none. The
// node quarantines such a container, which means leaving it running until an operator decides what to do.
func orphanUsingVolume(in memdb.Reader, v *model.Volume) *model.Orphan {
	node := nodes.Get(in, "id", v.Node)
	if node == nil {
		return nil
	}
	for _, o := range node.Orphans {
		if o.Volume == v.FileID() {
			return &o
		}
	}
	return nil
}

// runUsingVolume returns the run that may have v mounted, or nil if there is none. The run is either active, or has
// finished but its node hasn't released its devices. If v is incoming, the result is the run that is waiting for v.
func runUsingVolume(in memdb.Reader, v *model.Volume) *model.Run {
	if v.Incoming != nil {
		return runs.Get(in, "id", v.Incoming.Run)
	}
	for run := range runs.Scan(in, "node", v.Node) {
		if run.Volume == v.ID {
			return run
		}
	}
	return nil
}

// mustResumeFromBackup reports whether a restarting run has to change nodes, can't take its volume along, and has a
// backup to continue from instead.
func mustResumeFromBackup(in memdb.Reader, run *model.Run) bool {
	return resumeSetOf(in, run) != nil
}

// VolumeBlocker returns why a run can't use its volume or its inputs (the results of other jobs) right now, no matter
// which node it goes to. The reason is empty if nothing is in the way.
func VolumeBlocker(in View, run *model.Run) (reason, message string) {
	// A run that was requeued because it couldn't get its inputs waits until they are back online.
	if run.Replaces != "" && wasRequeuedForInputs(in.Run(run.Replaces)) {
		if why := whyInputsAreOffline(in, run); why != "" {
			return model.ReasonNodeUnreachable, why
		}
	}

	if mustResumeFromBackup(in, run) {
		return reasonVolume, aboutToResume
	}
	if why := describeStrandedService(in, run); why != "" {
		return reasonVolume, why
	}

	v := instanceVolume(in, run)
	if v == nil || mustLeaveVolumeBehind(in, run, v) {
		// The run will get a new volume, so only the backup that it starts from, if any, can hold it up.
		return whyBackupIsUnusable(in, instances.Get(in, "id", run.Instance))
	}
	return whyVolumeIsUnusable(in, v)
}

// mustLeaveVolumeBehind reports whether a run is failing over and can't take v, its current volume, along.
func mustLeaveVolumeBehind(in memdb.Reader, run *model.Run, v *model.Volume) bool {
	alreadyOnItsWay := v.Incoming != nil
	if alreadyOnItsWay || failoverReason(in, run) == "" {
		return false
	}
	return whyVolumeCantBeSent(in, v) != "" || isHeldByStuckRun(in, v)
}

// whyVolumeIsUnusable returns why a run can't use v right now, or an empty reason if it can.
func whyVolumeIsUnusable(in memdb.Reader, v *model.Volume) (reason, message string) {
	node := nodeName(in, v.Node)
	holder := runUsingVolume(in, v)
	orphan := orphanUsingVolume(in, v)
	switch {
	case v.IsLost() && removedNodes.Get(in, "id", v.Node) != nil:
		return model.ReasonVolumeLost,
			fmt.Sprintf("volume was lost when node %s was removed. To continue, %s", node, AdviseRestore(in, v))
	case v.IsLost():
		return model.ReasonVolumeLost,
			fmt.Sprintf("volume is missing from node %s. Reattach the disk, or %s", node, AdviseRestore(in, v))
	case v.Incoming != nil:
		return reasonVolume, "waiting for the volume to move to node " + nodeName(in, v.Incoming.Node)
	case holder != nil && IsOutOfReach(in, v):
		return reasonVolume,
			fmt.Sprintf("volume is on unreachable node %s. Wait for the node, or %s", node, AdviseRestore(in, v))
	case holder != nil:
		return reasonVolume, "waiting for the previous run to release the volume on node " + node
	case orphan != nil:
		return reasonVolume, fmt.Sprintf("volume is in use by a quarantined container. "+
			"Wait for it to exit, or ask a cluster admin to run berth admin node reap %s %s", node, orphan.Container)
	}
	return "", ""
}

// plan returns the volume that a run would have on node, without storing anything. That is either the instance's
// volume, moved and grown as necessary, or a new one. The volume is nil if the run doesn't use one, or if it has to
// wait, in which case reason and message say why.
func (t volumeRules) plan(node *model.Node, run *model.Run) (v *model.Volume, reason, message string) {
	inst := InstanceToPlace(t, run)
	if inst == nil || !needsVolume(run) {
		return nil, "", ""
	}
	if mustResumeFromBackup(t, run) {
		return nil, reasonVolume, aboutToResume
	}

	canTransfer := canTransferTo(t, node, inst, run)
	current := volumes.Get(t, "id", inst.Volume)
	if current == nil {
		return t.planNew(inst, node, run, canTransfer)
	}
	if current.Incoming != nil { // the run must wait for the move or restore that's in progress
		reason, message = whyVolumeIsUnusable(t, current)
		return nil, reason, message
	}

	// If the volume is on another node, the first choice is to move it here.
	elsewhere := current.Node != node.ID
	if elsewhere && canTransfer && CanMove(t, current, t.at) && !isHeldByStuckRun(t, current) {
		moved := *current
		moved.Incoming = &model.Move{Node: node.ID, Run: run.ID, DataMiB: current.PromisedMiB()}
		return t.planReuse(current, &moved, run)
	}

	// The volume stays where it is. If that's of no use on this node, a job may be allowed to start with a new one.
	unavailableHere := elsewhere || current.IsLost()
	if unavailableHere && mayLeaveVolumeBehind(t, run) {
		return t.planNew(inst, node, run, canTransfer)
	}

	// Otherwise the run has to start where its volume is. If that node was removed, there's no point in waiting for
	// it, and planReuse reports the lost volume instead.
	if elsewhere && removedNodes.Get(t, "id", current.Node) == nil {
		return nil, reasonVolume, fmt.Sprintf("waiting for node %s, which has the volume", nodeName(t, current.Node))
	}
	inUse := *current
	inUse.IdleMiB = idleMiBInUse
	return t.planReuse(current, &inUse, run)
}

// adoptsContainer reports whether a run that is being placed was created for a container that already exists. No other
// run has a volume before it's placed.
func adoptsContainer(run *model.Run) bool { return run.Volume != "" }

// canTransferTo reports whether inst's volume, or the backup that it starts from, can be sent to node for run.
func canTransferTo(in memdb.Reader, node *model.Node, inst *model.Instance, run *model.Run) bool {
	if adoptsContainer(run) {
		return false // the container is already using a volume on the node
	}

	// Servers hold the cluster's keys, so by default they refuse file systems that a worker could have tampered with.
	return node.Role == model.NodeWorker || CanGoToServers(in, inst)
}

// planReuse finishes the plan for a run that keeps its current volume. It returns planned, the caller's modified copy
// of current, grown to the size that the run requests. If the run can't use current right now, it says why instead.
func (t volumeRules) planReuse(
	current, planned *model.Volume, run *model.Run,
) (v *model.Volume, reason, message string) {
	reason, message = whyVolumeIsUnusable(t, current)
	if reason != "" {
		return nil, reason, message
	}
	planned.SizeMiB = max(planned.SizeMiB, run.Resources.StorageMiB)
	return planned, "", ""
}

// mayLeaveVolumeBehind reports whether a run is allowed to continue with a new volume, because either its job or
// another rank of its gang is failing over. A gang is a job with several runs, called ranks, that start together.
func mayLeaveVolumeBehind(in memdb.Reader, run *model.Run) bool {
	return failoverReason(in, run) != "" || CanFollowGang(in, run)
}

// awaitsVolume reports whether a placed run is waiting for its volume to arrive.
func awaitsVolume(in memdb.Reader, run *model.Run) bool {
	v := volumes.Get(in, "id", run.Volume)
	return v != nil && v.Incoming != nil && v.Incoming.Run == run.ID
}

// isHeldByStuckRun reports whether v is held by a finished run whose node can't release its GPUs.
func isHeldByStuckRun(in memdb.Reader, v *model.Volume) bool {
	holder := runUsingVolume(in, v)
	return holder != nil && holder.Phase.IsTerminal() && !isReleasing(in, holder)
}

// planNew returns a new volume for a run. The volume is empty, unless the instance starts from a backup. canTransfer
// says whether that backup can be sent to node.
func (t volumeRules) planNew(
	inst *model.Instance, node *model.Node, run *model.Run, canTransfer bool,
) (v *model.Volume, reason, message string) {
	// The volume of an adopted container is already on the node, and has an ID. Any other is named after its first run.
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
		OnDisk:    adoptsContainer(run),
		Array:     inst.Array,
	}
	if inst.Kind == model.KindJob {
		v.Job = cmp.Or(inst.Array, inst.ID)
		v.Scope = inst.JobScope()
	}
	if inst.FromBackup == "" || v.OnDisk {
		return v, "", ""
	}

	reason, message = whyBackupIsUnusable(t, inst)
	if reason != "" {
		return nil, reason, message
	}
	if !canTransfer { // node is a server, and the backup comes from a worker
		return nil, reasonVolume, "node " + node.Name + " " + WhyServersRefuse(t, inst)
	}

	// The ID is already taken if this run created a volume before, and a cluster restore then rolled the run back.
	if volumes.Get(t, "id", v.ID) != nil {
		v.ID = t.derivedID()
	}

	backup := backups.Get(t, "id", inst.FromBackup)
	v.SizeMiB = max(v.SizeMiB, backup.SizeMiB)
	v.Incoming = &model.Move{Node: node.ID, Backup: backup.ID, Run: run.ID, DataMiB: backup.DataMiB}
	return v, "", ""
}

// storagePolicy returns the policy for inst's volume once the instance is deleted. The template doesn't need to be
// consulted, because its policy was copied into the instance.
func storagePolicy(inst *model.Instance) string {
	return cmp.Or(inst.StoragePolicy, model.DefaultStoragePolicy)
}

// attach gives a run the volume that plan returned. If that is a new, empty volume for a job, the files that the user
// uploaded with the job will be copied to it. The caller must store run.
func (t volumeRules) attach(v *model.Volume, run *model.Run) {
	if old := instanceVolume(t, run); old != nil && old.ID != v.ID {
		t.replace(old, run)
	}

	run.Volume = v.ID
	// The run may change the results on the volume, so their backup no longer counts as current.
	t.outdateResults(v.ID)
	stored := volumes.Get(t, "id", v.ID)
	if v.Incoming != nil {
		t.startMove(v)
	} else if stored == nil || *stored != *v {
		t.put(v)
	}
	if v.Outputs.HasNoFiles {
		t.forgetEmpty(v.ID)
	}

	// If the volume is new to the instance, record it there.
	inst := instances.Get(t, "id", run.Instance)
	if inst.Volume == v.ID {
		return
	}
	updated := *inst
	updated.Volume = v.ID
	if v.OnDisk {
		// The volume came with an adopted container, so there's no backup left to restore.
		updated.FromBackup = ""
	}

	startsEmpty := !v.OnDisk && v.Incoming == nil
	if upload := jobUploadOf(inst); upload != nil && startsEmpty {
		updated.Spec.Upload = upload
		run.Spec.Upload = upload
	}
	t.instances.put(&updated)
}

// replace detaches the volume that run leaves behind when it's placed on another node, and adds an event that
// explains where the files are. The caller must store run.
func (t volumeRules) replace(old *model.Volume, run *model.Run) {
	if run.Spec.IsService() {
		t.moveService(old, run)
		return
	}

	inst := *instances.Get(t, "id", run.Instance)
	why := cmp.Or(failoverReason(t, run), "has no room for this rank of the gang")
	message := fmt.Sprintf("%s got a new volume on node %s because node %s %s. ",
		inst.Name, nodeName(t, run.Node), nodeName(t, old.Node), why)
	if inst.Spec.Upload != nil || jobUploadOf(&inst) != nil {
		message += "Uploaded files will be copied to the new volume. "
	}
	message += fmt.Sprintf("Files that earlier runs wrote to %s aren't on the new volume. The old volume (%s) ",
		run.Spec.VolumePath, old.ID)

	t.keepWithJob(old)
	if removedNodes.Get(t, "id", old.Node) != nil {
		message += "was lost with the node"
	} else {
		message += "will be kept until the job is deleted. Once the node is available, berth job results " +
			inst.Name + " will include the results on this volume"
		if old.Array == "" {
			message += ", and you can open it with berth up NAME --volume " + old.ID
		}
	}

	run.ReplacedVolume = old.ID
	t.addEventOf("run.volume_replaced", run, model.ReasonVolumeLost, message)
}

// keepWithJob detaches a volume that a job leaves behind. It may hold the results of earlier runs, so it is kept until
// the job is deleted.
func (t volumeRules) keepWithJob(v *model.Volume) {
	if isGone(t, v) {
		volumes.Delete(t, v) // there's no data left to keep
		return
	}

	kept := *v
	kept.Detached = true
	kept.AwaitsMember = false // an array task that starts again won't get this volume back
	kept.Policy = model.PolicyWithJob
	t.put(&kept)
	t.addDetachedEvent(&kept, "will be kept until the job is deleted")
}

// attachDetached gives a new instance a detached volume from its workspace, and makes the instance's owner the volume's
// owner. If id names a backup instead, the instance starts from that backup.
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
		return model.Errorf(model.CodeConflict, "volume %s is being restored", v.ID).
			Advise("Try again when the restore finishes")
	case v.IsLost():
		return model.Errorf(model.CodeConflict, "volume %s is missing from node %s: %s",
			v.ID, nodeName(t, v.Node), v.Message)
	case inst.Spec.VolumePath == "":
		return noDataDirError(inst)
	case inst.Resources.StorageMiB < v.SizeMiB:
		return shrinkError(v.SizeMiB, inst.Resources.StorageMiB)
	}

	attached := *v
	attached.Instance = inst.ID
	attached.Name = inst.Name
	attached.Owner = inst.Owner
	attached.Policy = storagePolicy(inst)
	attached.Scope = inst.JobScope()

	// The volume is in use again, so it must no longer expire on its own or with its old job.
	attached.Detached = false
	attached.PurgeAnnounced = false
	attached.PurgeAt = time.Time{}
	attached.KeptUntil = time.Time{}
	attached.Job = ""

	// If the old instance left the volume on an unreachable node, its storage policy was put off until that node's
	// return. That policy no longer applies.
	attached.AwaitsNode = false

	// If the volume was a temporary copy for browsing a backup, it's now a regular volume.
	attached.ShowsBackup = ""

	t.put(&attached)
	t.addEventOf("volume.attached", &attached, "", fmt.Sprintf("volume %s attached to instance %s", v.Name, inst.Name))
	inst.Volume = v.ID
	return nil
}

// followInstance copies an instance's name and storage policy to its volume.
func (t volumeRules) followInstance(inst *model.Instance) {
	v := volumes.Get(t, "id", inst.Volume)
	policy := storagePolicy(inst)
	if v == nil || (v.Name == inst.Name && v.Policy == policy) {
		return
	}

	n := *v
	n.Name = inst.Name
	n.Policy = policy
	t.put(&n)
}

// put stores a volume, after applying the rules that hold for every write.
func (t volumeRules) put(v *model.Volume) {
	v.UpdatedAt = t.at
	v.ModifyIndex = t.index
	t.expireWithWorkspace(v)
	t.updateBackupProtection(v)

	// A removed node will never confirm the deletion, so drop the row now.
	if v.IsErased() && removedNodes.Get(t, "id", v.Node) != nil {
		volumes.Delete(t, v)
		return
	}

	volumes.Put(t, v)

	// The new owner of a transferred volume normally has no access to the backups from before the transfer. If the
	// volume is lost, the last of those may be the only copy of the files, so the owner gets access to it after all.
	if v.IsLost() && !v.Purging {
		t.offerWithdrawnBackup(v)
	}
}

// isGone reports whether nothing is left of a volume: its node was removed, and it has no backup.
func isGone(in memdb.Reader, v *model.Volume) bool {
	return removedNodes.Get(in, "id", v.Node) != nil && !hasBackup(in, v)
}

// require returns a volume that the caller is allowed to change. Callers outside its workspace get the same error as
// for an unknown ID.
func (t volumeRules) require(id string) (*model.Volume, error) {
	v := volumes.Get(t, "id", id)
	if v == nil || !t.isMemberOf(v.Workspace) {
		return nil, model.Errorf(model.CodeNotFound, "volume %.40q not found", id)
	}
	return v, checkOwner(t, t.env.Caller, v)
}

// requireDetached is like require, but also fails if the volume is attached.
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

// shrinkError returns the error for a request to make a volume smaller than it is.
func shrinkError(sizeMiB, requestedMiB int64) error {
	requested, current := words.Sizes(requestedMiB, sizeMiB)
	return model.InvalidField("resources.storage_mib", "can't shrink the volume from %s to %s", current, requested)
}

func noDataDirError(inst *model.Instance) error {
	return model.InvalidField("volume", "template %s has no data directory, so it can't have a volume",
		inst.Template.Name)
}
