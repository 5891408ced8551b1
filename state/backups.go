package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// backups has the backups of volumes. A server writes and deletes their data (cluster/transfer). A row is deleted after its
// data, or when its store is gone.
var backups = &memdb.Table[model.Backup]{Name: "backups", Indexes: []memdb.Index[model.Backup]{
	{Name: "id", Key: func(c *model.Backup) []byte { return memdb.Key(c.ID) }},
	// volume: the backups of each volume, oldest first
	{Name: "volume", Key: func(c *model.Backup) []byte { return memdb.Key(c.Volume, c.Number) }},
	{Name: "target", Key: func(c *model.Backup) []byte { return memdb.Key(c.Target, c.ID) }},
	// unfinished: by phase, the backups on which a server has to work
	{Name: "unfinished", Key: func(c *model.Backup) []byte {
		return memdb.KeyIf(c.Phase != model.BackupComplete, string(c.Phase), c.Volume, c.Target, c.ID)
	}},
}}

// maxBackups limits the rows of one volume in one store.
const maxBackups = 32

// Backup returns a backup, or nil.
func (v View) Backup(id string) *model.Backup { return backups.Get(v, "id", id) }

// Backups returns the backups of a volume that its owner may see, in all phases, oldest first.
func (v View) Backups(volume string) iter.Seq[*model.Backup] {
	return memdb.Filter(backups.Scan(v, "volume", volume), func(c *model.Backup) bool { return !c.IsWithdrawn })
}

// AllBackups returns the backups of all volumes.
func (v View) AllBackups() iter.Seq[*model.Backup] { return backups.Scan(v, "id") }

// OpenBackups returns the backups that a server has to write.
func (v View) OpenBackups() iter.Seq[*model.Backup] {
	return backups.Scan(v, "unfinished", string(model.BackupOpen))
}

// BackupsToDelete returns the backups that a server has to delete now. The backups of a volume in one store take turns,
// because each of two deletions would leave the shared chunks to the other.
func (v View) BackupsToDelete() []*model.Backup {
	return slices.CompactFunc(slices.Collect(backups.Scan(v, "unfinished", string(model.BackupDeleting))),
		func(a, b *model.Backup) bool { return a.Volume == b.Volume && a.Target == b.Target })
}

// LastBackup returns the newest usable backup of a volume; nil: there is none.
func LastBackup(in memdb.Reader, volume string) *model.Backup {
	return newestBackup(in, volume, (*model.Backup).IsUsable)
}

func newestBackup(in memdb.Reader, volume string, matches func(*model.Backup) bool) (newest *model.Backup) {
	for c := range memdb.Filter(backups.Scan(in, "volume", volume), matches) {
		newest = c
	}
	return newest
}

// hasBackup reports whether a volume, or its results, would outlive the volume's node.
func hasBackup(in memdb.Reader, v *model.Volume) bool {
	return newestBackup(in, v.ID, isComplete) != nil || SavedOutput(in, ResultsOf(v.ID)) != nil
}

func isComplete(c *model.Backup) bool { return c.Phase == model.BackupComplete }

func openBackupOf(in memdb.Reader, volume string) *model.Backup {
	return memdb.First(backups.Scan(in, "unfinished", string(model.BackupOpen), volume))
}

// BackUpVolume begins a backup of a volume, unless a backup is being written already. The result is the id of the backup.
type BackUpVolume struct {
	ID string `cbor:"1,keyasint"`
}

func (c *BackUpVolume) apply(t *entryTx) error {
	v, err := t.volumes.require(c.ID)
	if err != nil {
		return err
	}
	if open := openBackupOf(t, v.ID); open != nil {
		t.result.Object = open.ID
		return nil
	}
	target, why := planBackup(t, v)
	if why != "" {
		return model.Errorf(model.CodeConflict, "the volume of instance %s can't be backed up: %s", v.Name, why)
	}
	n := &model.Backup{ID: t.derivedID(), Number: t.index, Volume: v.ID, Phase: model.BackupOpen, CreatedAt: t.at, Target: target,
		SizeMiB: v.SizeMiB, IsFromWorker: isWorker(t, v.Node)}
	// After a damaged backup nothing is shared, because older backups may have the same damaged chunks.
	if base := newestBackup(t, v.ID, func(c *model.Backup) bool { return isComplete(c) && c.Target == target }); base != nil && base.Problem == "" {
		n.Base = base.ID
	}
	if inst := instances.Get(t, "id", v.Instance); inst != nil {
		n.Origin = model.BackupOrigin{Kind: inst.Kind, Image: inst.Spec.Image, ImageDigest: inst.Spec.ImageDigest, VolumePath: inst.Spec.VolumePath}
	} else if last := newestBackup(t, v.ID, isComplete); last != nil {
		n.Origin = last.Origin
	}
	backups.Put(t, n)
	t.result.Object = n.ID
	return nil
}

// planBackup returns the Target for the next backup of a volume, or why no backup can begin.
func planBackup(in memdb.Reader, v *model.Volume) (target, why string) {
	if why = whySourceIsUnusable(in, v); why != "" {
		return "", why
	}
	target, why = chooseBackupTarget(in, v)
	if why == "" && memdb.Count(backups.Scan(in, "volume", v.ID), func(c *model.Backup) bool { return c.Target == target }) >= maxBackups {
		why = fmt.Sprintf("it has %d backups, of which the oldest are being deleted: try again later", maxBackups)
	}
	return target, why
}

// EndBackup records the outcome of an open backup. For a backup in another phase, nothing changes.
type EndBackup struct {
	ID        string `cbor:"1,keyasint"`
	Error     string `cbor:"2,keyasint,omitempty"` // empty: the backup is complete and durable
	Sum       string `cbor:"3,keyasint,omitempty"`
	DataMiB   int64  `cbor:"4,keyasint,omitempty"`
	StoredMiB int64  `cbor:"5,keyasint,omitempty"`
}

func (c *EndBackup) apply(t *entryTx) error {
	old := backups.Get(t, "id", c.ID)
	if old == nil || old.Phase != model.BackupOpen {
		return nil
	}
	v, why := volumes.Get(t, "id", old.Volume), c.Error
	if room := BackupRoom(t, old.Target); why == "" && c.StoredMiB > room {
		why = fmt.Sprintf("node %s has room for only %s of further backups", nodeName(t, old.Target), words.Size(room))
	}
	if v == nil || why != "" {
		t.volumes.deleteBackup(old)
		t.volumes.noteBackupFailure(v, why)
		return nil
	}
	n := *old
	n.Phase, n.Base, n.Sum, n.DataMiB, n.StoredMiB = model.BackupComplete, "", c.Sum, c.DataMiB, c.StoredMiB
	n.SizeMiB = v.SizeMiB // the volume may have grown
	backups.Put(t, &n)
	backedUp := *v
	backedUp.BackupFailure = nil
	t.volumes.put(&backedUp)
	return nil
}

// noteBackupFailure does nothing if v is nil.
func (t volumeRules) noteBackupFailure(v *model.Volume, why string) {
	if v != nil {
		n := *v
		n.BackupFailure = v.BackupFailure.Next(why, t.at)
		t.put(&n)
		t.addEventOf("volume.backup_failed", &n, "", "the volume of instance "+n.Name+" has no new backup: "+n.BackupFailure.Message)
	}
}

// MarkBackupDamaged records that a part of a complete backup is missing or changed. The volume or output gets a new, full backup.
type MarkBackupDamaged struct {
	ID      string `cbor:"1,keyasint"`
	Problem string `cbor:"2,keyasint"`
}

func (c *MarkBackupDamaged) apply(t *entryTx) error {
	if old := outputBackups.Get(t, "id", c.ID); old != nil && old.HasData() {
		n := *old
		n.IsDamaged = true
		outputBackups.Put(t, &n)
	}
	if old := backups.Get(t, "id", c.ID); old != nil && old.IsUsable() {
		n := *old
		n.Problem = cmp.Or(c.Problem, "it is damaged")
		backups.Put(t, &n)
		t.volumes.cancelOpenBackup(n.Volume) // it may share the damaged part
		t.volumes.noteBackupFailure(volumes.Get(t, "id", n.Volume), "its backup of "+words.Time(n.CreatedAt)+" is damaged: "+n.Problem)
	}
	return nil
}

// RemoveBackup deletes a backup.
type RemoveBackup struct {
	ID string `cbor:"1,keyasint"`
}

func (c *RemoveBackup) apply(t *entryTx) error {
	old, v, err := t.volumes.requireBackup(c.ID)
	if t.env.Role == model.RoleSystem { // the leader has decided on an earlier state, and the volume may be gone
		if old, err = backups.Get(t, "id", c.ID), nil; old == nil || !isBackupExpired(t, old, t.at) {
			return nil
		}
	}
	if err != nil {
		return err
	}
	if isBackupNeeded(t, old) {
		return model.Errorf(model.CodeConflict, "backup %s is needed for a restore, or for a newer backup that is being written: try again later", old.ID)
	}
	t.result.Object = old.ID
	t.volumes.deleteBackup(old)
	if t.env.Role != model.RoleSystem {
		for x := range volumes.Scan(t, "lasting", v.Workspace) {
			if x.ShowsBackup == old.ID && !x.Purging {
				t.volumes.purge(x, "the backup that it shows was removed by "+t.env.Principal)
			}
		}
	}
	return nil
}

// requireBackup returns a backup of a volume that the caller may change, and this volume.
func (t volumeRules) requireBackup(id string) (*model.Backup, *model.Volume, error) {
	if c := backups.Get(t, "id", id); c != nil && !c.IsWithdrawn {
		if v, err := t.require(c.Volume); v != nil {
			return c, v, err
		}
	}
	return nil, nil, model.Errorf(model.CodeNotFound, "there is no backup %.40q", id)
}

// isBackupNeeded reports whether an instance, an arrival or an open backup is going to read a backup.
func isBackupNeeded(in memdb.Reader, c *model.Backup) bool {
	open := openBackupOf(in, c.Volume)
	return open != nil && open.Base == c.ID || memdb.First(instances.Scan(in, "backup", c.ID)) != nil ||
		memdb.Count(volumes.Scan(in, "arrival"), func(v *model.Volume) bool { return v.Arrival.Backup == c.ID }) > 0
}

func (t volumeRules) deleteBackup(c *model.Backup) {
	n := *c
	n.Phase, n.Base = model.BackupDeleting, ""
	backups.Put(t, &n)
}

func (t volumeRules) cancelOpenBackup(volume string) {
	if open := openBackupOf(t, volume); open != nil {
		t.deleteBackup(open)
	}
}

// withdrawBackups hides the backups of a volume that is handed over, because they may have files that the giver has
// deleted, such as tokens. A backup that equals the volume stays.
func (t volumeRules) withdrawBackups(v *model.Volume) {
	t.cancelOpenBackup(v.ID)
	for c := range backups.Scan(t, "volume", v.ID) {
		if HasChangedSince(v, c) {
			n := *c
			n.IsWithdrawn = true
			backups.Put(t, &n)
		}
	}
	t.offerWithdrawnBackup(v)
	t.withdrawResults(v)
}

// offerWithdrawnBackup gives the owner the newest withdrawn backup if nothing else is left of a volume. An outage of the
// volume's node isn't enough: an admin must have fenced the node.
func (t volumeRules) offerWithdrawnBackup(v *model.Volume) {
	if c := newestBackup(t, v.ID, isComplete); c != nil && c.IsWithdrawn && isLostOrFenced(t, v) {
		n := *c
		n.IsWithdrawn = false
		backups.Put(t, &n)
	}
}

func isLostOrFenced(in memdb.Reader, v *model.Volume) bool {
	node := nodes.Get(in, "id", v.Node)
	return v.IsLost() || node != nil && !node.Reachable && !node.FencedAt.IsZero()
}

// ForgetBackup deletes the row of a Backup or an OutputBackup whose data is deleted.
type ForgetBackup struct {
	ID       string `cbor:"1,keyasint"`
	FreedMiB int64  `cbor:"2,keyasint,omitempty"`
}

func (c *ForgetBackup) apply(t *entryTx) error {
	if old := outputBackups.Get(t, "id", c.ID); old != nil && old.Phase == model.BackupDeleting {
		outputBackups.Delete(t, old)
	}
	old := backups.Get(t, "id", c.ID)
	if old == nil || old.Phase != model.BackupDeleting {
		return nil
	}
	backups.Delete(t, old)
	// The chunks that newer backups share stay in the store, and count for the next backup now.
	isNext := func(x *model.Backup) bool { return x.Target == old.Target && x.Number > old.Number && x.Sum != "" }
	if next := memdb.First(memdb.Filter(backups.Scan(t, "volume", old.Volume), isNext)); next != nil {
		n := *next
		n.StoredMiB += max(0, min(old.StoredMiB-c.FreedMiB, n.DataMiB-n.StoredMiB))
		backups.Put(t, &n)
	}
	return nil
}
