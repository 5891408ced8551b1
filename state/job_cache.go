package state

import (
	"crypto/sha256"
	"fmt"
	"strconv"

	"berth/model"
	"berth/model/setupcache"
	"berth/state/memdb"
)

// A cache is storage on a node that a user's jobs reuse from one run to the next. The cluster doesn't track which
// caches exist. It only assigns their IDs, and clears a cache by changing its ID so that the old one is never used
// again. That way, clearing also works for nodes that are down.

// cacheClear records a user's latest ClearCaches command. Index is that command's position in the Raft log.
type cacheClear struct {
	Workspace string `cbor:"1,keyasint"`
	User      string `cbor:"2,keyasint"`
	Index     uint64 `cbor:"3,keyasint"`
}

var cacheClears = memdb.NewTable(TopicCacheClears, func(c *cacheClear) []byte {
	return memdb.Key(c.Workspace, c.User)
})

// ClearCaches makes the caller's future jobs in a workspace start with empty caches.
type ClearCaches struct {
	Workspace string `cbor:"1,keyasint"`
}

func (c *ClearCaches) apply(t *entryTx) error {
	w, err := t.requireMember(c.Workspace)
	if err != nil {
		return err
	}
	cacheClears.Put(t, &cacheClear{Workspace: w.ID, User: t.env.Principal, Index: t.index})
	return nil
}

// CacheID returns the ID of the cache for a run of inst, or "" if the run has no cache.
func (v View) CacheID(inst *model.Instance, run *model.Run) string {
	// A setup job builds an image, and whatever it downloads belongs in that image.
	if setupcache.IsCommand(inst.Spec.Command) {
		return ""
	}
	return v.cacheID(inst, run.Epoch.Incarnation)
}

// SetupCacheID returns the ID of the cache that a new setup job would get if it were an ordinary job, or "" if it would
// get none. A setup job can only build on the image of an earlier one that had the same ID (see image_setup_update.go).
func (v View) SetupCacheID(job *model.Instance) string {
	return v.cacheID(job, v.Cluster().Incarnation)
}

// cacheID returns the ID of a job's cache, or "" if it has none. The ID changes when:
//
//   - the owner runs ClearCaches
//   - the owner is removed, because someone else may later get the same user name
//   - the cluster is restored from a snapshot, because a restore may lose a ClearCaches
func (v View) cacheID(inst *model.Instance, incarnation uint64) string {
	scope := inst.CacheScope()
	if scope == "" {
		return ""
	}

	// Jobs submitted from inside a container get separate caches, so that the container can't read or poison the
	// owner's other caches.
	if inst.Parent != "" {
		scope = "inside " + inst.Parent + " " + scope
	}

	cleared := cacheClears.Get(v.txn, "id", inst.Workspace, inst.Owner)
	if cleared == nil {
		cleared = &cacheClear{Workspace: inst.Workspace, User: inst.Owner}
	}

	// Mix in the cluster's incarnation, which every restore increases, and the log indexes at which the owner was last
	// removed from the cluster and from the workspace.
	changes := []uint64{incarnation}
	for _, from := range []string{scopeCluster, inst.Workspace} {
		var removedAt uint64
		if removed := removedUsers.Get(v.txn, "id", inst.Owner, from); removed != nil {
			removedAt = removed.Index
		}
		changes = append(changes, removedAt)
	}

	hash := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %d", inst.Workspace, inst.Owner, scope, changes))
	return fmt.Sprintf("%s-%s-%.16x", cleared.owner(), cleared.generation(), hash)
}

// owner returns the first part of a cache ID, which identifies the workspace and user.
func (c *cacheClear) owner() string { return CacheOwner(c.Workspace, c.User) }

// CacheOwner returns the first part of the IDs of a user's caches in a workspace.
func CacheOwner(workspaceID, user string) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(memdb.Key(workspaceID, user)))
}

// generation returns the second part of a cache ID, which changes with every ClearCaches.
func (c *cacheClear) generation() string { return strconv.FormatUint(c.Index, 36) }

// CacheGenerations returns the current cache generation of every user who has cleared their caches, for
// model.CacheInstructions.Generations. The result changes only when the table TopicCacheClears does.
func (v View) CacheGenerations() map[string]string {
	var generations map[string]string
	for c := range cacheClears.Scan(v, "id") {
		if generations == nil {
			generations = map[string]string{}
		}
		generations[c.owner()] = c.generation()
	}
	return generations
}

// cacheSpace returns the instructions that tell a node how much storage the cluster counts for its caches, and how much
// of that the node must free for volumes.
func (v View) cacheSpace(n *model.Node) model.CacheInstructions {
	instructions := model.CacheInstructions{CountedMiB: n.Facts.CacheMiB}
	if instructions.CountedMiB > 0 {
		overcommitted := max(0, UsedCapacity(v, n).StorageMiB-n.Facts.StorageMiB)
		instructions.ExcessMiB = min(instructions.CountedMiB, overcommitted)
	}
	return instructions
}
