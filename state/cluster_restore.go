package state

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A snapshot is restored through the log. LoadSnapshot entries carry its bytes in parts, and change nothing else. Then
// a single RestoreSnapshot entry replaces the state, so either all servers switch at the same index or none does.
//
// Raft's own restore isn't used, because there the leader installs the snapshot without a log entry. If that leader
// failed before another server had the snapshot, the leader's state would permanently differ from the others'.
//
// In the restore code, "present" is the state that's being replaced, and "saved" is the snapshot. The transaction t
// starts out on the present state. After replaceState, it reads and writes the restored state instead.

// parts holds the parts of a snapshot that's about to be restored.
var parts = memdb.NewTable("parts", func(p *LoadSnapshot) []byte { return memdb.Key(p.Number) })

// LoadSnapshot stores one part of a snapshot. It's safe to send the same part twice. Part 0 starts a restore, and
// deletes all parts stored so far.
//
// A command with empty Data cancels instead: it deletes the stored parts if they belong to Restore, or if Restore is
// empty.
type LoadSnapshot struct {
	Restore string `cbor:"1,keyasint"` // identifies the restore that the part belongs to
	Number  uint64 `cbor:"2,keyasint"` // starts at 0
	Data    []byte `cbor:"3,keyasint"`
}

func (c *LoadSnapshot) apply(t *entryTx) error {
	stored := memdb.First(parts.Scan(t, "id"))
	sameRestore := stored != nil && stored.Restore == c.Restore

	if cancels := len(c.Data) == 0; cancels {
		if sameRestore || c.Restore == "" {
			parts.DeleteAll(t, "id")
		}
		return nil
	}

	if startsRestore := c.Number == 0; startsRestore {
		parts.DeleteAll(t, "id")
	} else if !sameRestore {
		return model.Errorf(model.CodeConflict,
			"restore interrupted by another restore or a leader change; nothing was restored").
			Advise("Try again")
	}

	parts.Put(t, c)
	return nil
}

// HasSnapshotParts reports whether the state holds parts of a snapshot that hasn't been restored yet.
func (v View) HasSnapshotParts() bool { return memdb.First(parts.Scan(v.txn, "id")) != nil }

// RestoreSnapshot replaces the state with the loaded snapshot. It also raises the incarnation, which is how nodes
// recognize data from before a restore. Writes since the snapshot are lost. Containers that aren't in the snapshot are
// quarantined: they keep running until an operator decides what to do with them.
type RestoreSnapshot struct {
	Restore string `cbor:"1,keyasint"` // matches LoadSnapshot.Restore
	Parts   uint64 `cbor:"2,keyasint"` // how many parts were loaded
	SHA256  []byte `cbor:"3,keyasint"` // checksum of the whole snapshot
	// KeepsPortsClosed extends the rule that the narrower access wins to public ports and to a container's API access.
	KeepsPortsClosed bool `cbor:"4,keyasint,omitempty" since:"2,optional"`
}

func (c *RestoreSnapshot) apply(t *entryTx) error {
	if t.keys.callerRestrictions().HasLimits() {
		denial := t.deniedError("can't restore a snapshot: it may contain unrestricted API keys, and " +
			t.keys.callerCredential() + " has an expiration or IP restriction")
		return model.ErrorOf(denial).Advise("Run the restore as root on a server")
	}

	// Collect the parts, and check that they add up to the whole snapshot.
	var content []io.Reader
	var count uint64
	sum := sha256.New()
	for p := range parts.Scan(t, "id") {
		if p.Restore != c.Restore || p.Number != count {
			break
		}
		content = append(content, bytes.NewReader(p.Data))
		count++
		sum.Write(p.Data)
	}
	if count != c.Parts || !bytes.Equal(sum.Sum(nil), c.SHA256) {
		return model.Errorf(model.CodeConflict, "incomplete snapshot upload; nothing was restored").Advise("Try again")
	}

	// Load the snapshot into a new database.
	db := newDatabase()
	txn := db.Begin()
	if err := schema.ReadSnapshot(io.MultiReader(content...), snapshotTx{txn}); err != nil {
		// The server that proposed the entry read the same bytes without an error, so this server must be running an
		// older version of berthd.
		t.fatal = fmt.Errorf("the cluster was restored from a snapshot that this server can't read: %w", err)
		return t.fatal
	}

	present := t.view()
	saved := View{txn: txn}
	if err := present.CheckRestorable(saved.Cluster()); err != nil {
		return err
	}

	// Switch to the snapshot, and then carry over what must survive from the present state.
	t.replaced = present
	t.restorer.replaceState(db, txn)
	t.restorer.reconcile(present)
	if c.KeepsPortsClosed {
		t.restorer.keepPortsClosed(present)
	}

	t.addEventOf("cluster.restored", t.cluster(), "", fmt.Sprintf(
		"cluster restored by %s from a snapshot taken at %s (index %d)",
		t.env.Principal, words.ExactTime(saved.At()), saved.Index()))
	t.result.Object = t.cluster().ID
	return nil
}

// CheckRestorable returns an error if a snapshot of the saved cluster can't replace the current state.
func (v View) CheckRestorable(saved *model.Cluster) error {
	current := v.Cluster()
	switch {
	case saved == nil:
		return model.Errorf(model.CodeInvalid, "nothing to restore: the snapshot contains no cluster")
	case saved.Version > current.Version:
		return model.Errorf(model.CodeInvalid,
			"the snapshot requires cluster version %d, but this cluster is at version %d",
			saved.Version, current.Version).
			Advise("First, %s", v.nextUpgradeStep(saved.Version))
	case saved.ID != current.ID && !v.isPristine():
		return model.Errorf(model.CodeConflict,
			"can't restore a snapshot from cluster %s (%s) into non-empty cluster %s (%s)",
			saved.Name, saved.ID, current.Name, current.ID).
			Advise("Restore it into a new cluster, either on another node or with a different berthd --data-dir")
	}
	return nil
}

// isPristine reports whether nothing has been created in the cluster yet, apart from the default workspace.
func (v View) isPristine() bool {
	return countRows(v.Workspaces("")) == 1 &&
		memdb.First(instances.Scan(v.txn, "id")) == nil &&
		memdb.First(v.AllRuns()) == nil &&
		memdb.First(volumes.Scan(v.txn, "id")) == nil
}

// replaceState switches the rest of this entry over to the restored database.
func (t restorer) replaceState(db *database, txn *memdb.Txn) {
	saved := meta.Get(txn, "id", metaKey) // the index and time at which the snapshot was taken
	replaced := t.cluster()               // read before the switch, so this is the present cluster
	restoreAssignedTimes(txn)
	t.Txn = txn
	t.replacement = db
	// Drop the billing totals that were cached from the replaced state.
	t.openBooks = nil

	// Advance the entry's index and time past both the present and the saved state, so that nothing that's ordered by
	// them (events, epochs and row versions) goes backward.
	if saved.Index >= t.index {
		t.position.LogOffset += saved.Index + 1 - t.index
		t.index = saved.Index + 1
	}
	t.position.Index = t.index
	t.result.Index = t.index
	t.position.At = max(t.position.At, saved.At)
	t.position.OutcomeCursor = "" // the cursor pointed into the replaced state's table of request results
	t.at = time.UnixMicro(t.position.At).UTC()

	t.restoreClusterRow(replaced)
	parts.DeleteAll(t, "id")
}

// restoreClusterRow copies the settings that a restore must not roll back from the replaced cluster row to the restored
// one, and starts a new incarnation.
func (t restorer) restoreClusterRow(replaced *model.Cluster) {
	// The servers stay the same, so the cluster keeps its version and Raft group.
	restored := *t.cluster()
	incarnation := nextIncarnation(replaced, &restored)
	restored.Version = max(restored.Version, replaced.Version)
	restored.RaftGroup = replaced.RaftGroup
	restored.HoldsVersion = replaced.HoldsVersion // if an admin has frozen the version to allow a downgrade, keep it so

	// Multi-node jobs placed after the snapshot may still be using their VXLAN IDs, so the counter must not go back.
	restored.VNICounter = max(restored.VNICounter, replaced.VNICounter)

	// Keep the current server addresses, or every node would switch to the outdated ones in the snapshot. Use the
	// snapshot's addresses only if it comes from another cluster and the present cluster has no addresses.
	sameCluster := restored.ID == replaced.ID
	if sameCluster || len(replaced.ServerAddresses) > 0 {
		restored.ServerAddresses = replaced.ServerAddresses
	}
	clusters.Put(t, &restored)

	t.startIncarnation(incarnation)
	if !sameCluster {
		// The other cluster's latest state is lost, so only the backup stores know which backups exist.
		t.startReadingStores()
	}
}

// reconcile carries over from the replaced state whatever a restore can't or must not undo, such as finished runs,
// existing containers and images, node reboots and revoked credentials.
func (t restorer) reconcile(present View) {
	t.keepSafeSettings(present)

	// Catch up with what has happened on the nodes.
	t.restoreVolumeLocations(present)
	t.attachNewVolumes(present)
	t.endRunsEndedIn(present)
	t.nodes.restore(present)
	t.devices.restoreDrains(present)
	t.endRunsEndedIn(present) // again, since nodes.restore may have created new runs

	// Access that was revoked since the snapshot stays revoked.
	t.repeatRemovals(present)
	for k := range present.Keys() {
		keys.Put(t, k)
	}
	for u := range knownUsers.Scan(present, "id") {
		knownUsers.Put(t, u)
	}
	for r := range providerRoles.Scan(present, "id") {
		providerRoles.Put(t, r)
	}
	for l := range signOuts.Scan(present, "id") {
		signOuts.Put(t, l)
	}
	t.restoreSSHKeys(present)
	t.restoreTargets(present)

	// A restore doesn't roll back the volumes and images on the nodes' disks, so update their rows to match the disks.
	t.restoreVolumeOwners(present)
	t.restoreNewVolumes(present)
	for name := range imageNames.Scan(present.txn, "id") {
		if name.Workspace == "" || workspaces.Get(t, "id", name.Workspace) != nil {
			imageNames.Put(t, name)
		}
	}

	t.restoreAudits(present)
	t.quarantineUnknownContainers(present)
}

// quarantineUnknownContainers records each node's containers that aren't in the snapshot as orphans, and keeps new runs
// off their GPUs.
func (t restorer) quarantineUnknownContainers(present View) {
	for old := range nodes.Scan(t, "id") {
		if present.Node(old.ID) == nil {
			continue
		}

		node := *old
		node.Orphans = OrphansAfterRestore(present, t.view(), node.ID)
		node.DrainDeadlinePassed = false // a drain must also stop the runs that the restore brought back
		nodes.Put(t, &node)
		t.devices.setBlocked(node.ID, node.Orphans)
		t.orphans.pruneReapRequests(&node)
	}
}

// restoreVolumeOwners handles the volumes that have changed owners since the snapshot. Such a volume now contains the
// new owner's data, so it's detached and kept, and the instance that had it in the snapshot starts with a new volume.
func (t restorer) restoreVolumeOwners(present View) {
	for old := range volumes.Scan(t, "id") {
		current := present.Volume(old.ID)
		if current == nil || current.Owner == old.Owner {
			continue
		}

		t.volumes.removeFromInstance(old)

		volume := *current
		volume.Detached = true
		volume.Purging = false
		volume.PurgeAt = time.Time{}
		volume.Policy = "retain"
		volume.Incoming = nil

		// The volume may be held for a task of a job array that isn't in the snapshot. Unlink it from the array and the
		// task (AwaitsMember), because volume listings hide the volumes of arrays.
		volume.Array = ""
		volume.AwaitsMember = false
		t.volumes.put(&volume)

		t.addEventOf("volume.detached", &volume, "restored", "volume "+volume.Name+" changed owner to "+volume.Owner+
			" after the restored snapshot was taken; it will be kept until deleted")
	}
}

// endRunsEndedIn ends the restored runs that had already finished in the replaced state, and those that were placed
// after the snapshot. It repeats until nothing changes, because ending a run may create the instance's next run, which
// may have finished too.
func (t restorer) endRunsEndedIn(present View) {
	for {
		endedAny := false
		for r := range runs.Scan(t, "id") {
			current := present.Run(r.ID)
			if current == nil || r.Phase.IsTerminal() {
				continue
			}

			switch {
			case current.Phase.IsTerminal():
				t.repeatEnd(r, current)
				endedAny = true
			case current.Node != "" && current.Epoch != r.Epoch:
				// The epoch identifies the entry that placed the run, so it was placed after the snapshot was taken.
				t.runs.end(r, model.PhaseLost, "restored",
					"cluster was restored from a snapshot taken before this run was scheduled")
				endedAny = true
			}
		}

		if !endedAny {
			return
		}
	}
}

// repeatEnd ends a restored run the way it really ended after the snapshot. ended is the same run in the present state.
func (t restorer) repeatEnd(run, ended *model.Run) {
	updated := *run
	updated.ExitCode = ended.ExitCode
	updated.OOM = ended.OOM
	updated.StopReason = ended.StopReason
	updated.StopMessage = ended.StopMessage
	updated.Volume = cmp.Or(updated.Volume, ended.Volume)

	t.books().Charge(updated.ID, ended.ChargedMS, ended.Unused)
	t.runs.endAt(&updated, t.at, ended.ChargedMS+ended.UnpaidMS, ended.Phase, ended.Reason, ended.Message)
}

// announceLostWork notifies the owners of instances that were queued, running or asleep before the restore, and no
// longer are. The other events that a restore adds don't send notifications, because most of them repeat the end of a
// run that had already ended.
func (t restorer) announceLostWork(present View) {
	isLive := func(i *model.Instance) bool {
		return i != nil && i.Desired == model.DesiredRunning && i.Reason != model.ReasonDependencyFailed &&
			(i.Status == model.StatusPending || i.Status == model.StatusRunning || i.IsSleeping())
	}

	firstNewEvent := len(t.events)
	for before := range present.undeletedInstances() {
		restored := instances.Get(t, "id", before.ID)
		// Skip the parts of a larger job, such as an array's tasks, and the instances that lost nothing.
		if before.IsPart() || !isLive(before) || isLive(restored) {
			continue
		}

		if restored == nil {
			t.addEventOf(eventRolledBack, before, "",
				before.Name+" no longer exists: the cluster was restored from a snapshot taken before it was created")
		} else {
			t.addEventOf(eventRolledBack, before, "", before.Name+
				" won't continue: the cluster was restored from an earlier snapshot. Details: berth get "+restored.Name)
		}
	}
	t.annotate(announceState{View: present}, t.events[firstNewEvent:])
}

const eventRolledBack = "instance.rolled_back"

// OrphansAfterRestore returns the containers on a node that a restore would quarantine, because they don't belong to
// any run in the saved state. Such containers are called orphans.
func OrphansAfterRestore(present, saved View, node string) (orphans []model.Orphan) {
	inSnapshot := func(run string, epoch gpu.Epoch) bool {
		r := saved.Run(run)
		return r != nil && r.Epoch == epoch
	}

	// Existing orphans stay orphans, unless the snapshot brings their run back.
	if n := present.Node(node); n != nil {
		orphans = slices.DeleteFunc(slices.Clone(n.Orphans), func(o model.Orphan) bool {
			return inSnapshot(o.Container, o.Epoch)
		})
	}

	// The containers of runs that were placed after the snapshot become orphans.
	for r := range present.NodeRuns(node) {
		if inSnapshot(r.ID, r.Epoch) {
			continue
		}

		o := model.Orphan{
			Container: r.ID,
			Cluster:   present.Cluster().ID,
			Epoch:     r.Epoch,
			Reason:    "earlier_incarnation",
			Instance:  r.Instance,
			Milli:     r.Resources.MilliPerGPU(),
		}
		if v := present.AssignedVolume(r); v != nil {
			o.Volume = v.ID
		}
		for _, d := range r.Devices {
			o.Devices = append(o.Devices, d.UUID)
		}
		orphans = append(orphans, o)
	}
	return orphans
}
