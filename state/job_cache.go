package state

import (
	"cmp"
	"crypto/sha256"
	"fmt"

	"berth/model"
	"berth/state/memdb"
)

// The cluster doesn't know which caches exist. It only names them, and a cache whose name has changed is never used
// again. So clearing also works for nodes that are down.

// cacheClear records a user's latest ClearCaches.
type cacheClear struct {
	Workspace string `cbor:"1,keyasint"`
	User      string `cbor:"2,keyasint"`
	Index     uint64 `cbor:"3,keyasint"`
}

var cacheClears = memdb.NewTable("cache_clears", func(c *cacheClear) []byte { return memdb.Key(c.Workspace, c.User) })

// ClearCaches gives the caller's later jobs in a workspace empty caches.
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

// CacheID returns the ID of the cache for a run of inst, or "" if it gets none. The ID changes when the owner is
// removed, because someone else may get the name, and after a restore, which may have lost a ClearCaches.
func (v View) CacheID(inst *model.Instance, run *model.Run) string {
	scope := inst.CacheScope()
	if scope == "" {
		return ""
	}
	changes := []uint64{run.Epoch.Incarnation, cmp.Or(cacheClears.Get(v.txn, "id", inst.Workspace, inst.Owner), &cacheClear{}).Index}
	for _, from := range []string{scopeCluster, inst.Workspace} {
		changes = append(changes, cmp.Or(removedUsers.Get(v.txn, "id", inst.Owner, from), &removedUser{}).Index)
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q %d", inst.Workspace, inst.Owner, scope, changes)))
}
