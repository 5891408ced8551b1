package state

import (
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"

	"berth/model"
	"berth/state/memdb"
)

// Snapshot is the state at one log index. Taking one copies nothing, and Apply can continue while it's being written.
type Snapshot struct{ txn *memdb.Txn }

// Snapshot returns a snapshot of the current state.
func (s *Store) Snapshot() *Snapshot { return &Snapshot{s.db.Load().Read()} }

// Snapshot returns a snapshot of the state in this view.
func (v View) Snapshot() *Snapshot { return &Snapshot{v.txn} }

// Write encodes the snapshot to w. Equal states produce identical bytes.
func (s *Snapshot) Write(w io.Writer) error {
	version := uint64(1) // the cluster version, which is 1 until the cluster is initialized
	if c := (View{txn: s.txn}).Cluster(); c != nil {
		version = c.Version
	}
	return schema.WriteSnapshot(w, s.txn, version)
}

// Restore replaces the whole state with the snapshot read from r, and wakes all watchers. If it fails, the state is
// unchanged.
func (s *Store) Restore(r io.Reader) error {
	db := newDatabase()
	txn := db.Begin()
	if err := schema.ReadSnapshot(r, snapshotTx{txn}); err != nil {
		return fmt.Errorf("restore snapshot: %w", err)
	}
	restoreAssignedTimes(txn)

	db.Commit(txn)
	s.db.Swap(db).Close()
	return nil
}

// ReadRaftGroup returns the Raft group (the set of servers that share a log) recorded in a snapshot. Each run of
// `berthd recover` starts a new group, so the result is the zero value if the cluster was never recovered.
// ReadRaftGroup reads only the beginning of the snapshot.
func ReadRaftGroup(r io.Reader) (model.RaftGroup, error) {
	txn := newDatabase().Begin()
	if err := schema.ReadSnapshotUntil(clusters, r, txn); err != nil {
		return model.RaftGroup{}, fmt.Errorf("read Raft group from snapshot: %w", err)
	}
	if c := (View{txn: txn}).Cluster(); c != nil {
		return c.RaftGroup, nil
	}
	return model.RaftGroup{}, nil
}

// Contents counts the objects in the state.
func (v View) Contents() (c model.StateCounts) {
	costs := v.Costs(v.At())
	for w := range v.Workspaces("") {
		if w.DeletedAt.IsZero() {
			c.Workspaces++
		}
		c.SpentMicroUSD += costs.Account(w.ID).Spent
	}

	c.Instances = countRows(v.undeletedInstances())
	c.Nodes = countRows(v.Nodes())
	c.Volumes = volumes.Count(v.txn, "id")
	c.LiveRuns = int(runCountOf(v.txn, "", RunsActive))
	return c
}

func (v View) undeletedInstances() iter.Seq[*model.Instance] {
	return memdb.Filter(instances.Scan(v.txn, "id"), func(i *model.Instance) bool {
		return i.Desired != model.DesiredDeleted
	})
}

// SealingKeys returns the sorted IDs of all the keys that were used to encrypt (seal) secrets in the state.
func (v View) SealingKeys() []string {
	ids := map[string]bool{}
	for inst := range instances.Scan(v.txn, "id") {
		for _, name := range slices.Sorted(maps.Keys(inst.Secrets)) {
			ids[inst.Secrets[name].KeyID] = true
		}
	}

	v.addVariableKeys(ids)

	for r := range registries.Scan(v.txn, "id") {
		ids[r.Password.KeyID] = true
	}

	for s := range secrets.Scan(v.txn, "id") {
		ids[s.Value.KeyID] = true
		for _, earlier := range s.Earlier {
			ids[earlier.KeyID] = true
		}
	}

	for target := range v.Targets() {
		ids[target.URL.KeyID] = true
		if target.SigningSecret != nil {
			ids[target.SigningSecret.KeyID] = true
		}
	}

	if bucket := backupSettings(v).Bucket; bucket != nil && bucket.SecretKey.KeyID != "" {
		ids[bucket.SecretKey.KeyID] = true
	}
	return slices.Sorted(maps.Keys(ids))
}
