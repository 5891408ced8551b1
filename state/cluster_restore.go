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
	"berth/state/announce"
	"berth/state/memdb"
)

// In the code of a restore, present is the state that is being replaced, and saved is the snapshot. After replaceState,
// t reads and writes the restored state.

// A snapshot is restored by log entries. LoadSnapshot entries bring its bytes in parts and change nothing else. Then
// one RestoreSnapshot entry replaces the state. So all servers do it at the same index, or none does. Raft's own
// restore isn't used, because there the leader installs the snapshot without a log entry: if that leader fails before
// another server has the snapshot, the leader's state differs for good.

// parts has the parts of a snapshot that will be restored.
var parts = memdb.NewTable("parts", func(p *LoadSnapshot) []byte { return memdb.Key(p.Number) })

// LoadSnapshot stores a part of a snapshot. Part 0 deletes the parts of other restores. A
// command without data deletes the parts of its restore, or all parts if it has no restore id.
// The same part may be sent twice.
type LoadSnapshot struct {
	Restore string `cbor:"1,keyasint"` // id of the restore
	Number  uint64 `cbor:"2,keyasint"` // from 0
	Data    []byte `cbor:"3,keyasint"`
}

func (c *LoadSnapshot) apply(t *entryTx) error {
	latest := memdb.First(parts.Scan(t, "id"))
	known := latest != nil && latest.Restore == c.Restore
	switch {
	case len(c.Data) == 0:
		if known || c.Restore == "" {
			parts.DeleteAll(t, "id")
		}
		return nil
	case c.Number == 0:
		parts.DeleteAll(t, "id")
	case !known:
		return model.Errorf(model.CodeConflict, "restore interrupted by another restore or a leader change; nothing was restored").
			Advise("Try again")
	}

	parts.Put(t, c)
	return nil
}

// HasSnapshotParts reports whether the state has parts of a snapshot that isn't restored yet.
func (v View) HasSnapshotParts() bool { return memdb.First(parts.Scan(v.txn, "id")) != nil }

// RestoreSnapshot replaces the state by the loaded snapshot and raises the incarnation, the number by which nodes
// recognise data from before a restore. Writes since the snapshot are lost. Containers that the snapshot doesn't know
// are quarantined: they keep running until an operator decides.
type RestoreSnapshot struct {
	Restore string `cbor:"1,keyasint"`
	Parts   uint64 `cbor:"2,keyasint"`
	SHA256  []byte `cbor:"3,keyasint"` // of all parts together
}

func (c *RestoreSnapshot) apply(t *entryTx) error {
	if t.keys.callerRestrictions().HasLimits() {
		return model.ErrorOf(t.deniedError("can't restore a snapshot: it may contain unrestricted API keys, and " +
			t.keys.callerCredential() + " has an expiration or IP restriction")).Advise("Run the restore as root on a server")
	}

	content := []io.Reader{}
	sum := sha256.New()
	n := uint64(0)
	for p := range parts.Scan(t, "id") {
		if p.Restore != c.Restore || p.Number != n {
			break
		}
		content = append(content, bytes.NewReader(p.Data))
		n = n + 1
		sum.Write(p.Data)
	}

	if n != c.Parts || !bytes.Equal(sum.Sum(nil), c.SHA256) {
		return model.Errorf(model.CodeConflict, "incomplete snapshot upload; nothing was restored").Advise("Try again")
	}

	db := newDatabase()
	txn := db.Begin()
	if err := schema.ReadSnapshot(io.MultiReader(content...), snapshotTx{txn}); err != nil {
		// The server that proposed the entry has read the same bytes without an error. So this server must have an older
		// version of berthd.
		t.fatal = fmt.Errorf("the cluster was restored from a snapshot that this server can't read: %w", err)
		return t.fatal
	}

	present := t.view()
	saved := View{txn: txn}
	if err := present.CheckRestorable(saved.Cluster()); err != nil {
		return err
	}

	t.replaced = present
	t.restorer.replaceState(db, txn)
	t.restorer.reconcile(present)
	t.addEventOf("cluster.restored", t.cluster(), "", fmt.Sprintf(
		"cluster restored by %s from a snapshot taken at %s (index %d)", t.env.Principal, words.ExactTime(saved.At()), saved.Index()))

	t.result.Object = t.cluster().ID
	return nil
}

// CheckRestorable returns why a saved cluster can't replace the present state.
func (v View) CheckRestorable(saved *model.Cluster) error {
	current := v.Cluster()
	switch {
	case saved == nil:
		return model.Errorf(model.CodeInvalid, "nothing to restore: the snapshot contains no cluster")
	case saved.Version > current.Version:
		return model.Errorf(model.CodeInvalid, "the snapshot requires cluster version %d, but this cluster is at version %d",
			saved.Version, current.Version).Advise("First, %s", v.nextUpgradeStep(saved.Version))
	case saved.ID != current.ID && !v.isPristine():
		return model.Errorf(model.CodeConflict, "can't restore a snapshot from cluster %s (%s) into non-empty cluster %s (%s)",
			saved.Name, saved.ID, current.Name, current.ID).
			Advise("Restore it into a new cluster, either on another node or with a different berthd --data-dir")
	}
	return nil
}

// isPristine reports whether nothing was created in the cluster yet.
func (v View) isPristine() bool {
	return countRows(v.Workspaces("")) == 1 && memdb.First(instances.Scan(v.txn, "id")) == nil &&
		memdb.First(v.AllRuns()) == nil && memdb.First(volumes.Scan(v.txn, "id")) == nil
}

// replaceState continues the entry in the restored database. The index of the entry becomes
// higher than those of both states, so that events, epochs and versions stay in order.
func (t restorer) replaceState(db *database, txn *memdb.Txn) {
	saved := meta.Get(txn, "id", metaKey)
	replaced := t.cluster()
	restoreAssignedTimes(txn)
	t.Txn = txn
	t.replacement = db
	t.openBooks = nil
	if saved.Index >= t.index {
		t.position.LogOffset += saved.Index + 1 - t.index
		t.index = saved.Index + 1
	}

	t.position.Index, t.result.Index = t.index, t.index
	t.position.At = max(t.position.At, saved.At)
	t.position.OutcomeCursor = ""
	t.at = time.UnixMicro(t.position.At).UTC()
	n := *t.cluster()
	next := nextIncarnation(replaced, &n)
	n.Version, n.RaftGroup = max(n.Version, replaced.Version), replaced.RaftGroup // the servers stay the same
	n.HoldsVersion = replaced.HoldsVersion                                        // a downgrade of berthd must stay possible

	// Gangs that were placed after the snapshot may still use their VXLAN ids, so the counter must not go back.
	n.VNICounter = max(n.VNICounter, replaced.VNICounter)
	if n.ID == replaced.ID || len(replaced.ServerAddresses) > 0 {
		n.ServerAddresses = replaced.ServerAddresses // otherwise all hosts would switch to the snapshot's old addresses
	}

	clusters.Put(t, &n)
	t.beginIncarnation(next)
	if n.ID != replaced.ID {
		t.beginReadingStores()
	}
	parts.DeleteAll(t, "id")
}

// reconcile copies facts about the hosts from the current state into the restored state: ended runs,
// existing containers and images, and ended boots. The snapshot is older than these facts.
func (t restorer) reconcile(present View) {
	t.keepSafeSettings(present)
	t.restorePlaces(present)
	t.attachNewVolumes(present)
	t.endRunsEndedIn(present)
	t.nodes.restore(present)
	t.devices.restoreDrains(present)
	t.endRunsEndedIn(present) // again, since nodes.restore may have created next runs
	t.repeatRemovals(present)
	for k := range present.Keys() {
		keys.Put(t, k) // a key that was revoked since the snapshot stays revoked
	}

	for u := range knownUsers.Scan(present, "id") {
		knownUsers.Put(t, u)
	}

	for l := range signOuts.Scan(present, "id") {
		signOuts.Put(t, l)
	}

	t.restoreSSHKeys(present)
	t.restoreTargets(present)
	t.restoreVolumeOwners(present)
	t.restoreNewVolumes(present)
	for name := range imageNames.Scan(present.txn, "id") {
		if name.Workspace == "" || workspaces.Get(t, "id", name.Workspace) != nil {
			imageNames.Put(t, name) // the images on the hosts have these names
		}
	}

	t.restoreAudits(present)
	for old := range nodes.Scan(t, "id") {
		if present.Node(old.ID) == nil {
			continue
		}
		n := *old
		n.Orphans = OrphansAfterRestore(present, t.view(), n.ID)
		n.DrainDeadlinePassed = false // the next tick also stops runs that the restore brought back
		nodes.Put(t, &n)
		t.devices.setBlocked(n.ID, n.Orphans)
		t.orphans.pruneReapOrders(&n)
	}
}

// restoreVolumeOwners detaches the volumes that have another owner in the present state than in the
// snapshot: their disks have the data of the present owner now. The instances get new volumes.
func (t restorer) restoreVolumeOwners(present View) {
	for old := range volumes.Scan(t, "id") {
		current := present.Volume(old.ID)
		if current == nil || current.Owner == old.Owner {
			continue
		}

		t.volumes.removeFromInstance(old)
		n := *current
		n.Detached = true
		n.Purging = false
		n.PurgeAt = time.Time{}
		n.Policy = "retain"
		n.Incoming = nil
		n.Array, n.AwaitsMember = "", false // the snapshot lacks the new owner's array, and lists hide the volumes of arrays
		t.volumes.put(&n)
		t.addEventOf("volume.detached", &n, "restored",
			"volume "+n.Name+" changed owner to "+n.Owner+" after the restored snapshot was taken; it will be kept until deleted")
	}
}

// endRunsEndedIn ends all runs that have ended in the present state. It repeats that, because
// the end of a run may create the next run of the instance, which may have ended as well.
func (t restorer) endRunsEndedIn(present View) {
	for t.endRunsEndedInOnce(present) {
	}
}

// endRunsEndedInOnce ends the runs that have ended in the present state, and those that were
// placed after the snapshot. It reports whether there was any.
func (t restorer) endRunsEndedInOnce(present View) (some bool) {
	for r := range runs.Scan(t, "id") {
		current := present.Run(r.ID)
		switch {
		case current == nil || r.Phase.IsTerminal():
			continue
		case current.Phase.IsTerminal():
			t.repeatEnd(r, current)
		case current.Node != "" && current.Epoch != r.Epoch: // its container belongs to a placement that the snapshot doesn't know
			t.runs.end(r, model.PhaseLost, "restored", "cluster was restored from a snapshot taken before this run was scheduled")
		default:
			continue
		}
		some = true
	}
	return some
}

// repeatEnd ends a run of the restored state in the way that it has already ended after the snapshot.
func (t restorer) repeatEnd(run, ended *model.Run) {
	n := *run
	n.ExitCode = ended.ExitCode
	n.OOM = ended.OOM
	n.StopReason = ended.StopReason
	n.StopMessage = ended.StopMessage
	n.Volume = cmp.Or(n.Volume, ended.Volume)

	t.books().Charge(n.ID, ended.ChargedMS, ended.Unused)
	t.runs.endAt(&n, ended.ChargedMS+ended.UnpaidMS, ended.Phase, ended.Reason, ended.Message)
}

// announceLostWork tells the owners of work that was going to continue before the restore, and now won't. The restore's
// other events notify nobody, because most of them repeat earlier ends.
func (t restorer) announceLostWork(present View) {
	continues := func(i *model.Instance) bool {
		return i != nil && i.Desired == model.DesiredRunning && i.Reason != model.ReasonDependencyFailed &&
			(i.Status == model.StatusPending || i.Status == model.StatusRunning || i.IsSleeping())
	}

	first := len(t.events)
	for was := range present.undeletedInstances() {
		switch now := instances.Get(t, "id", was.ID); {
		case was.IsPart() || !continues(was) || continues(now):
		case now == nil:
			t.addEventOf(eventRolledBack, was, "", was.Name+" no longer exists: the cluster was restored from a snapshot taken before it was created")
		default:
			t.addEventOf(eventRolledBack, was, "", was.Name+" won't continue: the cluster was restored from an earlier snapshot. Details: berth get "+now.Name)
		}
	}
	announce.Annotate(announceState{View: present}, t.events[first:])
}

const eventRolledBack = "instance.rolled_back"

// OrphansAfterRestore returns the containers of a node that would be in quarantine after a
// restore, because no run of the saved state belongs to them.
func OrphansAfterRestore(present, saved View, node string) (all []model.Orphan) {
	known := func(run string, epoch gpu.Epoch) bool {
		r := saved.Run(run)
		return r != nil && r.Epoch == epoch
	}

	if n := present.Node(node); n != nil {
		all = slices.DeleteFunc(slices.Clone(n.Orphans), func(o model.Orphan) bool { return known(o.Container, o.Epoch) })
	}

	for r := range present.NodeRuns(node) {
		if known(r.ID, r.Epoch) {
			continue
		}

		o := model.Orphan{
			Container: r.ID,
			Cluster:   present.Cluster().ID,
			Epoch:     r.Epoch,
			Reason:    "earlier_incarnation",
			Instance:  r.Instance,
			Volume:    cmp.Or(present.AssignedVolume(r), &model.AssignedVolume{}).ID,
			Milli:     r.Resources.MilliPerGPU(),
		}

		for _, d := range r.Devices {
			o.Devices = append(o.Devices, d.UUID)
		}
		all = append(all, o)
	}
	return all
}
