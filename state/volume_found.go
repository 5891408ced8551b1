package state

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// After a snapshot is restored, the state doesn't know about volumes that were created since the snapshot was taken.
// They hold users' files, so these "found" volumes are added back as detached volumes, which belong to no instance.
// They are copied from the state as it was just before the restore (the parameter named current). If that state was
// lost, they are rebuilt from the label that a node stores with each volume.

// restoreNewVolumes adds the volumes that exist in current but not in the snapshot.
func (t restorer) restoreNewVolumes(current View) {
	for v := range volumes.Scan(current.txn, "id") {
		found := model.Volume{
			ID:               v.ID,
			Workspace:        v.Workspace,
			Instance:         v.Instance,
			Name:             v.Name,
			Owner:            v.Owner,
			Node:             v.Node,
			File:             v.File,
			SizeMiB:          v.SizeMiB,
			IdleMiB:          v.IdleMiB,
			IdleSince:        v.IdleSince,
			OnDisk:           v.MayHaveData(),
			Purging:          v.Purging,
			CreatedAt:        v.CreatedAt,
			BackupsKeptUntil: v.BackupsKeptUntil,
		}

		// Job is copied only if the job is missing from the snapshot too. It decides which of the owner's quotas for
		// stored state the volume counts toward. With Job set, that's the separate quota for job history, so the many
		// volumes of a large array job don't block new work.
		if instances.Get(t, "id", v.Job) == nil {
			found.Job = v.Job
		}
		t.volumes.addFound(found)
	}
}

// attachNewVolumes gives instances back the volumes that they acquired after the snapshot was taken.
//
// It skips the volumes of active runs. The restored state doesn't know those runs, so their containers are quarantined:
// left running until an operator decides what to do. If the operator adopts such a container as a run, its volume is
// attached then.
func (t restorer) attachNewVolumes(current View) {
	for v := range volumes.Scan(current.txn, "id") {
		inst := instances.Get(t, "id", v.Instance)
		holder := runUsingVolume(current, v)

		// The volume of an array's finished task is detached, but is kept for a rerun of that task (AwaitsMember).
		belongsToInstance := !v.Detached || v.AwaitsMember
		inUse := holder != nil && holder.Phase.IsActive()
		usable := v.OnDisk && !v.Purging && belongsToInstance && !inUse
		lacksVolume := inst != nil && inst.Volume == "" && inst.Desired != model.DesiredDeleted
		if !usable || !lacksVolume || inst.Owner != v.Owner {
			continue
		}
		if newerThanSnapshot := volumes.Get(t, "id", v.ID) == nil; newerThanSnapshot {
			t.attachNewVolume(inst, v)
		}
	}
}

// attachNewVolume adds a volume that is missing from the snapshot and attaches it to inst. It returns the updated
// instance.
func (t restorer) attachNewVolume(inst *model.Instance, v *model.Volume) *model.Instance {
	added := *v
	added.AwaitsMember = false
	added.TrimIndex = 0
	added.Incoming = nil
	t.volumes.put(&added)
	return t.volumes.returnFound(inst, v.Node, v.ID)
}

// maxFoundVolumes limits how many found volumes one node's reports can add to the state.
const maxFoundVolumes = 2000

// applyFound adds a found volume, using the label that its node reported.
func (t volumeRules) applyFound(node string, r *model.VolumeReport) {
	// A node that joined after the latest restore (at IncarnationSince) can't have a volume from before it.
	joinedAfterRestore := nodes.Get(t, "id", node).CreatedAt.After(t.cluster().IncarnationSince)
	if r.ID == "" || joinedAfterRestore {
		return
	}

	// Ignore a file that the state already accounts for: as a volume, as a leftover of a move, or as a move's target.
	isMoveTarget := func(v *model.Volume) bool { return v.Incoming.File == r.ID }
	known := volumeOfFile(t, r.ID) != nil ||
		obsoleteFiles.Get(t, "id", node, r.ID) != nil ||
		memdb.Count(volumes.Scan(t, "incoming"), isMoveTarget) > 0
	if known || volumes.Count(t, "retained", node) >= maxFoundVolumes {
		return
	}

	label := r.Found
	t.addFound(model.Volume{
		ID:        r.ID,
		Workspace: label.Workspace,
		Instance:  label.Instance,
		Name:      label.Name,
		Owner:     label.Owner,
		Node:      node,
		SizeMiB:   label.SizeMiB,
		IdleMiB:   r.IdleMiB,
		OnDisk:    true,
		CreatedAt: t.at,
	})
}

// addFound adds a found volume, unless the state already has the volume or has a run that is going to create it.
func (t volumeRules) addFound(v model.Volume) {
	firstRun := runs.Get(t, "id", v.ID) // a volume has the ID of its first run
	if firstRun != nil && !firstRun.Phase.IsTerminal() {
		return
	}
	if volumes.Get(t, "id", v.ID) == nil {
		t.putFound(v)
	}
}

// putFound stores a found volume as detached. It is kept until someone deletes it, since it may hold the only copy of
// work done after the snapshot.
func (t volumeRules) putFound(v model.Volume) {
	// If the node is gone, the volume is only worth recording for the sake of its backups.
	if nodes.Get(t, "id", v.Node) == nil {
		if !hasBackup(t, &v) {
			return
		}
		v.OnDisk = false
		v.Reason = model.ReasonVolumeLost
		v.Message = "only backups remain"
	}

	w := t.workspace(v.Workspace)
	if w == nil {
		w = t.workspaces.ensureRestored()
	}
	if w == nil || !w.DeletedAt.IsZero() {
		return
	}

	message := t.describeFound(&v, w)

	v.Owner = restoredOwner(t, v.Workspace, v.Owner)
	v.Workspace = w.ID
	v.Detached = true
	v.Policy = "retain"
	t.put(&v)
	if !v.Purging {
		t.addEventOf("volume.detached", &v, "restored", message)
	}
}

// describeFound returns the event message for a found volume that goes into w. It tells the owner how to reach the
// files.
func (t volumeRules) describeFound(v *model.Volume, w *model.Workspace) string {
	advice := "To open it: berth up NAME --volume " + v.ID
	hasResultsBackup := BackupToRead(t, ResultsOf(v.ID)) != nil
	if hasResultsBackup && v.Job != "" {
		ref := v.Name
		if len(instancesOrTasksOf(t, w.ID, v.Owner, v.Name)) > 0 {
			// The name would refer to an older job.
			ref = v.ID
		}
		advice = "To download its results: berth job results " + ref
	}
	return fmt.Sprintf(
		"found a volume for instance %s (%s) that's newer than the restored snapshot; keeping it until someone deletes it. %s",
		v.Name, v.Owner, advice)
}

// restoredOwner returns the owner to record for an object that is newer than the snapshot. If the user isn't a member
// of the workspace, someone else could get the same name later and inherit the object. In that case the owner is
// "former:NAME", which leaves the object to the workspace's admins.
func restoredOwner(in memdb.Reader, workspace, user string) string {
	// Root doesn't need to be a member, and its name never passes to anyone else.
	ownedByRoot := user == "root" && workspaces.Get(in, "id", workspace) != nil
	if ownedByRoot || members.Get(in, "id", workspace, user) != nil {
		return user
	}
	return model.FormerUserPrefix + strings.TrimPrefix(user, model.FormerUserPrefix)
}

// ensureRestored returns the workspace that holds the volumes whose own workspace was lost in the latest restore,
// creating it if necessary. It returns nil if that fails. The workspace has no members, so only cluster admins can
// read the volumes.
func (t workspaceRules) ensureRestored() *model.Workspace {
	// Derive the ID from Incarnation, which counts the cluster's restores. That gives each restore its own workspace,
	// with the same ID on every server.
	id := fmt.Sprintf("00000000-0000-8000-8000-%012x", t.cluster().Incarnation)
	if w := t.workspace(id); w != nil {
		return w
	}

	w := &model.Workspace{
		ID:                 id,
		Name:               new("restored"),
		SlugUnconfirmed:    true,
		DefaultIdleTimeout: model.DefaultIdleTimeout,
		Retention:          model.DefaultRetention,
		KeepsJobFiles:      t.cluster().KeepsWork,
		CreatedAt:          t.at,
		UpdatedAt:          t.at,
		ModifyIndex:        t.index,
	}

	const addSuffixIfTaken = true
	if err := t.assignSlug(w, addSuffixIfTaken); err != nil {
		return nil
	}
	if err := t.setDefaultLimits(w); err != nil {
		return nil
	}

	workspaces.Put(t, w)
	t.addEventOf("workspace.created", w, "restored",
		"workspace "+w.Slug+" created to hold volumes from a workspace that's missing from the restored snapshot")
	return w
}

// returnFound attaches the found volume with the given ID to inst, provided that it is on node and was created for
// inst. It returns the instance, updated if the volume was attached.
func (t volumeRules) returnFound(inst *model.Instance, node, id string) *model.Instance {
	v := volumes.Get(t, "id", id)
	if v == nil || v.Node != node || v.Purging || inst.Volume != "" {
		return inst
	}

	sameOwner := v.Owner == inst.Owner || v.Owner == model.FormerUserPrefix+inst.Owner
	if v.Instance != inst.ID || v.Workspace != inst.Workspace || !sameOwner {
		return inst
	}

	attached := *v
	attached.OnDisk = true
	attached.Detached = false
	attached.AwaitsNode = false
	attached.PurgeAt = time.Time{}
	attached.PurgeAnnounced = false
	attached.ShowsBackup = ""
	attached.Name = inst.Name
	attached.Owner = inst.Owner
	attached.Array = inst.Array
	attached.Scope = inst.JobScope()
	attached.Policy = storagePolicy(inst)
	if inst.Kind == model.KindJob {
		attached.Job = cmp.Or(inst.Array, inst.ID)
	}
	t.put(&attached)

	updated := *inst
	updated.Volume = id
	updated.FromBackup = ""
	t.instances.put(&updated)
	return instances.Get(t, "id", inst.ID)
}
