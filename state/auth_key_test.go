package state

import (
	"fmt"
	"testing"
	"time"

	"berth/model"
)

func TestRightsOfKeys(t *testing.T) {
	newTx := scratch(t)
	for later, allowed := range map[time.Duration]bool{0: true, time.Microsecond: false} {
		tx := newTx()
		keys.Put(tx, &model.Key{ID: "own", Restrictions: model.Restrictions{ExpiresAt: tx.at.Add(time.Hour)}})
		tx.env.Key = "own"
		err := tx.keys.checkRestrictions("the key", &model.Restrictions{ExpiresAt: tx.at.Add(time.Hour + later)})
		expectEqual(t, fmt.Sprint("a key that expires later by ", later), err == nil, allowed)
	}
	for issuers, want := range map[int]model.Code{maxIssuers - 1: "", maxIssuers: model.CodeConflict} {
		tx := newTx()
		keys.Put(tx, &model.Key{ID: "k", Kind: model.KeyAdmin, Restrictions: model.Restrictions{IssuedWith: make([]string, issuers)}})
		tx.env.Key = "own"
		expectEqual(t, fmt.Sprint("rotation of a key with issuers: ", issuers), model.CodeOf((&RotateKey{ID: "k", Hash: "h"}).apply(tx)), want)
	}
	tx := newTx()
	keys.Put(tx, &model.Key{ID: "k", Kind: model.KeyUser, User: "n1"})
	expectEqual(t, "rotation without a secret", model.CodeOf((&RotateKey{ID: "k"}).apply(tx)), model.CodeInvalid)
	tx.env.Caller = Caller{Principal: "anna", Role: model.RoleMember}
	expectEqual(t, "key of a former member", tx.keys.checkOwnersKey("w0", "gone"), nil)

	tx.env.Caller = Caller{Principal: "n1", Role: model.RoleNode}
	_, err := tx.keys.require("k")
	expectEqual(t, "a node with the name of a user", model.CodeOf(err), model.CodeNotFound)
	changeRow(tx, clusters, "cluster", func(c *model.Cluster) { c.Creation = model.CreationByAnyone })
	expectEqual(t, "a node creates a workspace", model.CodeOf((&CreateWorkspace{}).checkAuthority(tx)), model.CodeDenied)
}
