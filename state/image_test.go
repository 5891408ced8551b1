package state

import (
	"fmt"
	"testing"

	"berth/model"
	"berth/model/oci"
)

func TestImportScope(t *testing.T) {
	newTx := scratch(t)
	own, shared := oci.Scope{Workspace: "w0", Owner: "anna"}, oci.Scope{Workspace: "w0"}
	for _, c := range []struct {
		imports []oci.Scope
		want    oci.Scope
	}{
		{[]oci.Scope{shared}, shared}, {[]oci.Scope{own, shared}, own}, {[]oci.Scope{shared, own}, own},
		{[]oci.Scope{{Workspace: "w1", Owner: "anna"}, {Workspace: "w1"}, {Workspace: "w0", Owner: "bob"}}, oci.Scope{}},
	} {
		tx := newTx()
		for i, s := range c.imports {
			imageNames.Put(tx, &model.ImageName{Reference: fmt.Sprint(i), Digest: "d", Workspace: s.Workspace, Owner: s.Owner})
		}
		expectEqual(t, c.imports, tx.view().ImportScope("d", own), c.want)
	}
}
