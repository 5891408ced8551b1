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

// copies has the copies of volumes. A server writes and deletes their data (cluster/transfer). A row is deleted after its
// data, or when its store is gone.
var copies = &memdb.Table[model.Copy]{Name: "copies", Indexes: []memdb.Index[model.Copy]{
	{Name: "id", Key: func(c *model.Copy) []byte { return memdb.Key(c.ID) }},
	// volume: the copies of each volume, oldest first
	{Name: "volume", Key: func(c *model.Copy) []byte { return memdb.Key(c.Volume, c.Number) }},
	{Name: "keeper", Key: func(c *model.Copy) []byte { return memdb.Key(c.Keeper, c.ID) }},
	// unfinished: by phase, the copies on which a server has to work
	{Name: "unfinished", Key: func(c *model.Copy) []byte {
		return memdb.KeyIf(c.Phase != model.CopyComplete, string(c.Phase), c.Volume, c.Keeper, c.ID)
	}},
}}

// maxCopies limits the rows of one volume in one store.
const maxCopies = 32

// Copy returns a copy, or nil.
func (v View) Copy(id string) *model.Copy { return copies.Get(v, "id", id) }

// Copies returns the copies of a volume that its owner may see, in all phases, oldest first.
func (v View) Copies(volume string) iter.Seq[*model.Copy] {
	return memdb.Filter(copies.Scan(v, "volume", volume), func(c *model.Copy) bool { return !c.IsWithdrawn })
}

// AllCopies returns the copies of all volumes.
func (v View) AllCopies() iter.Seq[*model.Copy] { return copies.Scan(v, "id") }

// OpenCopies returns the copies that a server has to write.
func (v View) OpenCopies() iter.Seq[*model.Copy] {
	return copies.Scan(v, "unfinished", string(model.CopyOpen))
}

// CopiesToDelete returns the copies that a server has to delete now. The copies of a volume in one store take turns,
// because each of two deletions would leave the shared chunks to the other.
func (v View) CopiesToDelete() []*model.Copy {
	return slices.CompactFunc(slices.Collect(copies.Scan(v, "unfinished", string(model.CopyDeleting))),
		func(a, b *model.Copy) bool { return a.Volume == b.Volume && a.Keeper == b.Keeper })
}

// LastCopy returns the newest usable copy of a volume; nil: there is none.
func LastCopy(in memdb.Reader, volume string) *model.Copy {
	return newestCopy(in, volume, (*model.Copy).IsUsable)
}

func newestCopy(in memdb.Reader, volume string, matches func(*model.Copy) bool) (newest *model.Copy) {
	for c := range memdb.Filter(copies.Scan(in, "volume", volume), matches) {
		newest = c
	}
	return newest
}

// hasCopy reports whether a volume, or its results, would outlive the volume's node.
func hasCopy(in memdb.Reader, v *model.Volume) bool {
	return newestCopy(in, v.ID, isComplete) != nil || SavedOutput(in, ResultsOf(v.ID)) != nil
}

func isComplete(c *model.Copy) bool { return c.Phase == model.CopyComplete }

func openCopyOf(in memdb.Reader, volume string) *model.Copy {
	return memdb.First(copies.Scan(in, "unfinished", string(model.CopyOpen), volume))
}

// CopyVolume begins a copy of a volume, unless a copy is being written already. The result is the id of the copy.
type CopyVolume struct {
	ID string `cbor:"1,keyasint"`
}

func (c *CopyVolume) apply(t *entryTx) error {
	v, err := t.volumes.require(c.ID)
	if err != nil {
		return err
	}
	if open := openCopyOf(t, v.ID); open != nil {
		t.result.Object = open.ID
		return nil
	}
	keeper, why := planCopy(t, v)
	if why != "" {
		return model.Errorf(model.CodeConflict, "the volume of instance %s can't be copied: %s", v.Name, why)
	}
	n := &model.Copy{ID: t.derivedID(), Number: t.index, Volume: v.ID, Phase: model.CopyOpen, CreatedAt: t.at, Keeper: keeper,
		SizeMiB: v.SizeMiB, IsFromWorker: isWorker(t, v.Node)}
	// After a damaged copy nothing is shared, because older copies may have the same damaged chunks.
	if base := newestCopy(t, v.ID, func(c *model.Copy) bool { return isComplete(c) && c.Keeper == keeper }); base != nil && base.Problem == "" {
		n.Base = base.ID
	}
	if inst := instances.Get(t, "id", v.Instance); inst != nil {
		n.Origin = model.CopyOrigin{Kind: inst.Kind, Image: inst.Spec.Image, ImageDigest: inst.Spec.ImageDigest, VolumePath: inst.Spec.VolumePath}
	} else if last := newestCopy(t, v.ID, isComplete); last != nil {
		n.Origin = last.Origin
	}
	copies.Put(t, n)
	t.result.Object = n.ID
	return nil
}

// planCopy returns the Keeper for the next copy of a volume, or why no copy can begin.
func planCopy(in memdb.Reader, v *model.Volume) (keeper, why string) {
	if why = whySourceIsUnusable(in, v); why != "" {
		return "", why
	}
	keeper, why = chooseKeeper(in, v)
	if why == "" && memdb.Count(copies.Scan(in, "volume", v.ID), func(c *model.Copy) bool { return c.Keeper == keeper }) >= maxCopies {
		why = fmt.Sprintf("it has %d copies, of which the oldest are being deleted: try again later", maxCopies)
	}
	return keeper, why
}

// EndCopy records the outcome of an open copy. For a copy in another phase, nothing changes.
type EndCopy struct {
	ID        string `cbor:"1,keyasint"`
	Error     string `cbor:"2,keyasint,omitempty"` // empty: the copy is complete and durable
	Sum       string `cbor:"3,keyasint,omitempty"`
	DataMiB   int64  `cbor:"4,keyasint,omitempty"`
	StoredMiB int64  `cbor:"5,keyasint,omitempty"`
}

func (c *EndCopy) apply(t *entryTx) error {
	old := copies.Get(t, "id", c.ID)
	if old == nil || old.Phase != model.CopyOpen {
		return nil
	}
	v, why := volumes.Get(t, "id", old.Volume), c.Error
	if room := CopyRoom(t, old.Keeper); why == "" && c.StoredMiB > room {
		why = fmt.Sprintf("node %s has room for only %s of further copies", nodeName(t, old.Keeper), words.Size(room))
	}
	if v == nil || why != "" {
		t.volumes.deleteCopy(old)
		t.volumes.noteCopyFailure(v, why)
		return nil
	}
	n := *old
	n.Phase, n.Base, n.Sum, n.DataMiB, n.StoredMiB = model.CopyComplete, "", c.Sum, c.DataMiB, c.StoredMiB
	n.SizeMiB = v.SizeMiB // the volume may have grown
	copies.Put(t, &n)
	copied := *v
	copied.CopyFailure = nil
	t.volumes.put(&copied)
	return nil
}

// noteCopyFailure does nothing if v is nil.
func (t volumeRules) noteCopyFailure(v *model.Volume, why string) {
	if v != nil {
		n := *v
		n.CopyFailure = v.CopyFailure.Next(why, t.at)
		t.put(&n)
		t.addEventOf("volume.copy_failed", &n, "", "the volume of instance "+n.Name+" has no new copy: "+n.CopyFailure.Message)
	}
}

// MarkCopyDamaged records that a part of a complete copy is missing or changed. The volume or output gets a new, full copy.
type MarkCopyDamaged struct {
	ID      string `cbor:"1,keyasint"`
	Problem string `cbor:"2,keyasint"`
}

func (c *MarkCopyDamaged) apply(t *entryTx) error {
	if old := outputCopies.Get(t, "id", c.ID); old != nil && old.HasData() {
		n := *old
		n.IsDamaged = true
		outputCopies.Put(t, &n)
	}
	if old := copies.Get(t, "id", c.ID); old != nil && old.IsUsable() {
		n := *old
		n.Problem = cmp.Or(c.Problem, "it is damaged")
		copies.Put(t, &n)
		t.volumes.cancelOpenCopy(n.Volume) // it may share the damaged part
		t.volumes.noteCopyFailure(volumes.Get(t, "id", n.Volume), "its copy of "+words.Time(n.CreatedAt)+" is damaged: "+n.Problem)
	}
	return nil
}

// RemoveCopy deletes a copy.
type RemoveCopy struct {
	ID string `cbor:"1,keyasint"`
}

func (c *RemoveCopy) apply(t *entryTx) error {
	old, v, err := t.volumes.requireCopy(c.ID)
	if t.env.Role == model.RoleSystem { // the leader has decided on an earlier state, and the volume may be gone
		if old, err = copies.Get(t, "id", c.ID), nil; old == nil || !isCopyExpired(t, old, t.at) {
			return nil
		}
	}
	if err != nil {
		return err
	}
	if isCopyNeeded(t, old) {
		return model.Errorf(model.CodeConflict, "copy %s is needed for a restore, or for a newer copy that is being written: try again later", old.ID)
	}
	t.result.Object = old.ID
	t.volumes.deleteCopy(old)
	if t.env.Role != model.RoleSystem {
		for x := range volumes.Scan(t, "lasting", v.Workspace) {
			if x.ShowsCopy == old.ID && !x.Purging {
				t.volumes.purge(x, "the copy that it shows was removed by "+t.env.Principal)
			}
		}
	}
	return nil
}

// requireCopy returns a copy of a volume that the caller may change, and this volume.
func (t volumeRules) requireCopy(id string) (*model.Copy, *model.Volume, error) {
	if c := copies.Get(t, "id", id); c != nil && !c.IsWithdrawn {
		if v, err := t.require(c.Volume); v != nil {
			return c, v, err
		}
	}
	return nil, nil, model.Errorf(model.CodeNotFound, "there is no copy %.40q", id)
}

// isCopyNeeded reports whether an instance, an arrival or an open copy is going to read a copy.
func isCopyNeeded(in memdb.Reader, c *model.Copy) bool {
	open := openCopyOf(in, c.Volume)
	return open != nil && open.Base == c.ID || memdb.First(instances.Scan(in, "copy", c.ID)) != nil ||
		memdb.Count(volumes.Scan(in, "arrival"), func(v *model.Volume) bool { return v.Arrival.Copy == c.ID }) > 0
}

func (t volumeRules) deleteCopy(c *model.Copy) {
	n := *c
	n.Phase, n.Base = model.CopyDeleting, ""
	copies.Put(t, &n)
}

func (t volumeRules) cancelOpenCopy(volume string) {
	if open := openCopyOf(t, volume); open != nil {
		t.deleteCopy(open)
	}
}

// withdrawCopies hides the copies of a volume that is handed over, because they may have files that the giver has
// deleted, such as tokens. A copy that equals the volume stays.
func (t volumeRules) withdrawCopies(v *model.Volume) {
	t.cancelOpenCopy(v.ID)
	for c := range copies.Scan(t, "volume", v.ID) {
		if HasChangedSince(v, c) {
			n := *c
			n.IsWithdrawn = true
			copies.Put(t, &n)
		}
	}
	t.offerWithdrawnCopy(v)
	t.withdrawResults(v)
}

// offerWithdrawnCopy gives the owner the newest withdrawn copy if nothing else is left of a volume. An outage of the
// volume's node isn't enough: an admin must have fenced the node.
func (t volumeRules) offerWithdrawnCopy(v *model.Volume) {
	if c := newestCopy(t, v.ID, isComplete); c != nil && c.IsWithdrawn && isLostOrFenced(t, v) {
		n := *c
		n.IsWithdrawn = false
		copies.Put(t, &n)
	}
}

func isLostOrFenced(in memdb.Reader, v *model.Volume) bool {
	node := nodes.Get(in, "id", v.Node)
	return v.IsLost() || node != nil && !node.Reachable && !node.FencedAt.IsZero()
}

// ForgetCopy deletes the row of a Copy or an OutputCopy whose data is deleted.
type ForgetCopy struct {
	ID       string `cbor:"1,keyasint"`
	FreedMiB int64  `cbor:"2,keyasint,omitempty"`
}

func (c *ForgetCopy) apply(t *entryTx) error {
	if old := outputCopies.Get(t, "id", c.ID); old != nil && old.Phase == model.CopyDeleting {
		outputCopies.Delete(t, old)
	}
	old := copies.Get(t, "id", c.ID)
	if old == nil || old.Phase != model.CopyDeleting {
		return nil
	}
	copies.Delete(t, old)
	// The chunks that newer copies share stay in the store, and count for the next copy now.
	isNext := func(x *model.Copy) bool { return x.Keeper == old.Keeper && x.Number > old.Number && x.Sum != "" }
	if next := memdb.First(memdb.Filter(copies.Scan(t, "volume", old.Volume), isNext)); next != nil {
		n := *next
		n.StoredMiB += max(0, min(old.StoredMiB-c.FreedMiB, n.DataMiB-n.StoredMiB))
		copies.Put(t, &n)
	}
	return nil
}
