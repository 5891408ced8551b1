package state

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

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
		return model.Errorf(model.CodeConflict, "another restore has begun, or the leader has changed: nothing was restored, try again")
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
	if t.keys.callerBounds().HasLimits() {
		return t.deniedError("a snapshot can bring API keys without limits, but " + t.keys.callerCredential() + " expires or is for some clients only: restore as root on a server")
	}
	content, sum, n := []io.Reader{}, sha256.New(), uint64(0)
	for p := range parts.Scan(t, "id") {
		if p.Restore != c.Restore || p.Number != n {
			break
		}
		content, n = append(content, bytes.NewReader(p.Data)), n+1
		sum.Write(p.Data)
	}
	if n != c.Parts || !bytes.Equal(sum.Sum(nil), c.SHA256) {
		return model.Errorf(model.CodeConflict, "the snapshot is incomplete: nothing was restored, try again")
	}
	db := newDatabase()
	txn := db.Begin()
	if err := schema.ReadSnapshot(io.MultiReader(content...), txn); err != nil {
		// The server that proposed the entry has read the same bytes, so this binary is older.
		t.fatal = fmt.Errorf("the cluster was restored from a snapshot that this server can't read: %w", err)
		return t.fatal
	}
	present, saved := t.view(), View{txn: txn}
	if err := CheckRestorable(present, saved.Cluster()); err != nil {
		return err
	}
	t.restorer.replaceState(db, txn)
	t.restorer.reconcile(present)
	t.addEventOf("cluster.restored", t.cluster(), "", fmt.Sprintf(
		"the cluster was restored by %s from a snapshot of %s, index %d; its incarnation is %d now",
		t.env.Principal, saved.At().Format("2006-01-02 15:04:05 UTC"), saved.Index(), t.cluster().Incarnation))
	t.result.Object = t.cluster().ID
	return nil
}

// CheckRestorable returns why a saved cluster can't replace the present state.
func CheckRestorable(present View, saved *model.Cluster) error {
	current := present.Cluster()
	switch {
	case saved == nil:
		return model.Errorf(model.CodeInvalid, "the snapshot has no cluster in it: there is nothing to restore")
	case saved.Version > current.Version:
		return model.Errorf(model.CodeInvalid, "the snapshot has cluster version %d, and this cluster has version %d. First %s",
			saved.Version, current.Version, nextUpgradeStep(present, saved.Version))
	case saved.ID != current.ID && !isPristine(present):
		return model.Errorf(model.CodeConflict, "the snapshot is of cluster %s (%s), this is %s (%s), which isn't empty: "+
			"restore it into a new cluster, on another host or with another --data-dir of berthd", saved.Name, saved.ID, current.Name, current.ID)
	}
	return nil
}

// isPristine reports whether nothing was created in the cluster yet.
func isPristine(v View) bool {
	return countRows(v.Workspaces("")) == 1 && memdb.First(instances.Scan(v.txn, "id")) == nil && memdb.First(v.AllRuns()) == nil && memdb.First(volumes.Scan(v.txn, "id")) == nil
}

// replaceState continues the entry in the restored database. The index of the entry becomes
// higher than those of both states, so that events, epochs and versions stay in order.
func (t restorer) replaceState(db *database, txn *memdb.Txn) {
	saved, replaced := meta.Get(txn, "id", metaKey), t.cluster()
	rebuildDerived(txn)
	if last := events.Last(t.Txn); last != nil {
		t.minEventSeq = last.nextSeq()
	}
	t.Txn, t.replacement, t.openBooks = txn, db, nil
	if saved.Index >= t.index {
		t.position.LogOffset += saved.Index + 1 - t.index
		t.index = saved.Index + 1
	}
	t.position.Index, t.result.Index = t.index, t.index
	t.position.At, t.position.OutcomeCursor = max(t.position.At, saved.At), ""
	t.at = time.UnixMicro(t.position.At).UTC()
	n := *t.cluster()
	next := nextIncarnation(replaced, &n)
	n.Version, n.RaftGroup = max(n.Version, replaced.Version), replaced.RaftGroup // the servers stay the same
	n.HoldsVersion = replaced.HoldsVersion                                        // a restore must not end the possibility of a rollback
	n.VNICounter = max(n.VNICounter, replaced.VNICounter)
	if n.ID == replaced.ID || len(replaced.ServerAddresses) > 0 {
		n.ServerAddresses = replaced.ServerAddresses // each host would replace its copy by the addresses of the past
	}
	clusters.Put(t, &n)
	t.beginIncarnation(next)
	parts.DeleteAll(t, "id")
}

// incarnationGap is how far the incarnation is raised when later incarnations may have existed
// that the state doesn't know. Nodes that have seen them refuse lower numbers.
const incarnationGap = 1000

// nextIncarnation returns the incarnation after a restore. If the snapshot is of another
// cluster, that cluster may have had later incarnations.
func nextIncarnation(current, saved *model.Cluster) uint64 {
	if current.ID != saved.ID {
		return max(current.Incarnation, saved.Incarnation) + incarnationGap
	}
	return max(current.Incarnation, saved.Incarnation) + 1
}

// beginIncarnation makes the state wait for new reports of all nodes, since entries that the
// nodes know may be missing here. Nothing is placed on a node before its report. All leases are
// granted again, as after a reboot: a later entry, now lost, may have extended a lease, and the
// old end would stop the run too early. A lease counts as expired only after the node has
// confirmed the new end.
func (t restorer) beginIncarnation(number uint64) {
	c := *t.cluster()
	c.Incarnation, c.IncarnationSince, c.ModifyIndex = number, t.at, t.index
	clusters.Put(t, &c)
	for old := range nodes.Scan(t, "id") {
		n := *old
		t.markUnreported(&n)
		nodes.Put(t, &n)
	}
	t.books().ResetDeadlines()
	t.retention.repeatWarnings()
	for old := range runs.Scan(t, "connected") { // the gang may have started; otherwise the next report sets a new deadline
		n := *old
		n.GangDeadline, n.ModifyIndex = time.Time{}, t.index
		runs.Put(t, &n)
	}
}

// markUnreported keeps new runs off a node until its agent reports again. The caller writes the node.
func (t restorer) markUnreported(n *model.Node) {
	n.Ready, n.Reason, n.Since, n.ModifyIndex = false, "restored", t.at, t.index
	n.Message = "its agent hasn't reported since the cluster was restored"
}

// reconcile copies facts about the hosts from the current state into the restored state: ended runs,
// existing containers and images, and ended boots. The snapshot is older than these facts.
func (t restorer) reconcile(present View) {
	t.keepSafeSettings(present)
	t.attachNewVolumes(present)
	t.endRunsEndedIn(present)
	t.nodes.restore(present)
	t.devices.restoreDrains(present)
	t.endRunsEndedIn(present) // again, since nodes.restore may have created next runs
	t.repeatRemovals(present)
	for k := range present.Keys() {
		keys.Put(t, k) // a key that was revoked since the snapshot stays revoked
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
	t.cards.restore(present)
	for old := range nodes.Scan(t, "id") {
		if present.Node(old.ID) == nil {
			continue
		}
		n := *old
		n.Orphans = OrphansAfterRestore(present, t.view(), n.ID)
		n.DrainDeadlinePassed = false // the next sweep also stops runs that the restore brought back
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
		n.Detached, n.Purging, n.PurgeAt, n.Policy = true, false, time.Time{}, "retain"
		t.volumes.put(&n)
		t.addEventOf("volume.detached", &n, "restored", "the volume of instance "+n.Name+
			" belongs to "+n.Owner+" since the time of the restored snapshot: it is kept until a user removes it")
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
			n := *r
			n.ExitCode, n.OOM, n.StopReason, n.StopMessage = current.ExitCode, current.OOM, current.StopReason, current.StopMessage
			n.Volume = cmp.Or(n.Volume, current.Volume)
			t.books().Charge(n.ID, current.ChargedMS, current.Unused)
			t.runs.endAt(&n, current.ChargedMS+current.UnpaidMS, current.Phase, current.Reason, current.Message)
		case current.Node != "" && current.Epoch != r.Epoch: // its container belongs to a placement that the snapshot doesn't know
			t.runs.end(r, model.PhaseLost, "restored", "it was placed after the snapshot that the cluster was restored from")
		default:
			continue
		}
		some = true
	}
	return some
}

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
		o := model.Orphan{Container: r.ID, Cluster: present.Cluster().ID, Epoch: r.Epoch, Reason: "earlier_incarnation",
			Instance: r.Instance, Volume: r.Volume, Milli: r.Resources.MilliPerGPU()}
		for _, d := range r.Devices {
			o.Devices = append(o.Devices, d.UUID)
		}
		all = append(all, o)
	}
	return all
}

// RaiseIncarnation is the first entry after a recovery from the data of one server
// (Store.Recover).
type RaiseIncarnation struct {
	RaftGroup model.RaftGroup `cbor:"1,keyasint,omitzero"` // which begins with the recovery
}

func (c *RaiseIncarnation) apply(t *entryTx) error {
	parts.DeleteAll(t, "id")
	t.restorer.beginIncarnation(t.cluster().Incarnation + incarnationGap)
	n := *t.cluster()
	n.RaftGroup = c.RaftGroup
	clusters.Put(t, &n)
	t.addEventOf("cluster.recovered", t.cluster(), "", fmt.Sprintf(
		"the cluster was recovered from the data of one server; its incarnation is %d now", t.cluster().Incarnation))
	return nil
}

// Recover applies an entry that isn't in a log. A new log begins with the resulting state.
func (s *Store) Recover(entry []byte) (Result, error) {
	p := meta.Get(s.db.Load().Read(), "id", metaKey)
	if p == nil {
		return Result{}, fmt.Errorf("there is nothing in the state yet")
	}
	return s.applyOne(Entry{Index: p.logIndex(), Data: entry}, 1)
}

// LogIndex returns the index of the last entry in the Raft log. View.Index is higher after a
// snapshot of a longer log was restored.
func (v View) LogIndex() uint64 { return positionOf(v.txn).logIndex() }

// Snapshot returns the state of this view.
func (v View) Snapshot() *Snapshot { return &Snapshot{v.txn} }

// Contents counts the objects in the state.
func (v View) Contents() (c model.StateCounts) {
	money := v.Money(v.At())
	for w := range v.Workspaces("") {
		if w.DeletedAt.IsZero() {
			c.Workspaces++
		}
		c.SpentMicroUSD += money.Account(w.ID).Spent
	}
	c.Instances, c.Nodes, c.Volumes = countRows(undeletedInstances(v)), countRows(v.Nodes()), countRows(volumes.Scan(v.txn, "id"))
	c.LiveRuns = int(runCountOf(v.txn, "", RunsActive))
	return c
}

func undeletedInstances(v View) iter.Seq[*model.Instance] {
	return memdb.Filter(instances.Scan(v.txn, "id"), func(i *model.Instance) bool { return i.Desired != model.DesiredDeleted })
}

func countRows[T any](rows iter.Seq[T]) int { return len(slices.Collect(rows)) }

// SealingKeys returns the ids of the keys that encrypt the secrets in the state.
func (v View) SealingKeys() []string {
	ids := map[string]bool{}
	for i := range instances.Scan(v.txn, "id") {
		for _, name := range slices.Sorted(maps.Keys(i.Secrets)) {
			ids[i.Secrets[name].KeyID] = true
		}
	}
	for r := range registries.Scan(v.txn, "id") {
		ids[r.Password.KeyID] = true
	}
	for s := range secrets.Scan(v.txn, "id") {
		ids[s.Value.KeyID] = true
	}
	for n := range Targets(v) {
		ids[n.URL.KeyID] = true
	}
	return slices.Sorted(maps.Keys(ids))
}

// PreviewRestore returns what a restore of the saved state would change.
func PreviewRestore(present, saved View) *model.RestoreResult {
	r := &model.RestoreResult{
		Incarnation: nextIncarnation(present.Cluster(), saved.Cluster()),
		Index:       present.Index(), ReplacedAt: present.At(), Replaced: present.Contents(),
		LostWorkspaces: []string{}, LostVolumes: []string{}, Quarantined: []model.StoppedRun{},
		LostInstances: missingInstances(present, saved), RestoredInstances: missingInstances(saved, present),
	}
	for w := range present.Workspaces("") {
		if saved.Workspace(w.ID) == nil && w.DeletedAt.IsZero() && !w.IsDefault {
			r.LostWorkspaces = append(r.LostWorkspaces, w.Slug)
		}
	}
	for v := range volumes.Scan(present.txn, "id") {
		switch {
		case saved.Volume(v.ID) != nil || v.Purging:
		case saved.Workspace(v.Workspace) == nil:
			r.LostVolumes = append(r.LostVolumes, v.ID)
		default:
			r.DetachedVolumes = append(r.DetachedVolumes, v.ID)
		}
	}
	for n := range present.Nodes() {
		for _, o := range OrphansAfterRestore(present, saved, n.ID) {
			r.Quarantined = append(r.Quarantined, orphanedRun(present, n, o.Container))
		}
	}
	return r
}

// missingInstances returns the instances of one state that another state doesn't have.
func missingInstances(in, from View) []string {
	names := []string{}
	for i := range undeletedInstances(in) {
		if other := from.Instance(i.ID); other == nil || other.Desired == model.DesiredDeleted {
			names = append(names, in.Workspace(i.Workspace).Slug+"/"+i.Name)
		}
	}
	return names
}

func orphanedRun(v View, n *model.Node, container string) model.StoppedRun {
	s := model.StoppedRun{Run: container, Node: n.ID, NodeName: n.Name}
	if r := v.Run(container); r != nil {
		s.Instance, s.User = r.Instance, r.User
		if i := v.Instance(r.Instance); i != nil {
			s.Name = i.Name
		}
	}
	return s
}
