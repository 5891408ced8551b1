package state

import (
	"crypto/sha256"
	"fmt"
	"strconv"

	"berth/model"
	"berth/state/memdb"
)

// A cache is storage on a node that a user's jobs reuse from one run to the next. The cluster doesn't track which
// caches exist. It only assigns their IDs, and clears a cache by changing its ID so that the old one is never used
// again. That way, clearing also works for nodes that are down.

// cacheClear records a user's latest ClearCaches.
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

// CacheID returns the ID of the cache for a run of inst, or "" if it gets none. Besides ClearCaches, two things change
// the ID: removing the owner, because someone else may get the same user name, and restoring the cluster, because that
// may lose a ClearCaches.
func (v View) CacheID(inst *model.Instance, run *model.Run) string {
	scope := inst.CacheScope()
	if scope == "" {
		return ""
	}

	// Jobs submitted from inside a container get separate caches, so that the container can't read or poison the
	// owner's other ones.
	if inst.Parent != "" {
		scope = "inside " + inst.Parent + " " + scope
	}

	cleared := cacheClears.Get(v.txn, "id", inst.Workspace, inst.Owner)
	if cleared == nil {
		cleared = &cacheClear{Workspace: inst.Workspace, User: inst.Owner}
	}

	// Mix in the incarnation, which a restore increases, and when the owner was last removed.
	changes := []uint64{run.Epoch.Incarnation}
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
func (c *cacheClear) owner() string {
	return fmt.Sprintf("%.8x", sha256.Sum256(memdb.Key(c.Workspace, c.User)))
}

// generation returns the second part of a cache ID, which changes with every ClearCaches.
func (c *cacheClear) generation() string { return strconv.FormatUint(c.Index, 36) }

// CacheGenerations returns the current cache generation of every user who has cleared their caches, for
// model.CacheInstructions.Generations. The result only changes along with TopicCacheClears.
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

// cacheSpace tells a node how much storage is counted for its caches, and how much of that it must free for volumes.
func (v View) cacheSpace(n *model.Node) model.CacheInstructions {
	orders := model.CacheInstructions{CountedMiB: n.Facts.CacheMiB}
	if orders.CountedMiB > 0 {
		overcommitted := max(0, UsedCapacity(v, n).StorageMiB-n.Facts.StorageMiB)
		orders.ExcessMiB = min(orders.CountedMiB, overcommitted)
	}
	return orders
}
