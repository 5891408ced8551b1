package state

import (
	"testing"

	"berth/state/memdb"
)

// With these helpers, tests write rows directly, to reach conditions for which commands would need a long history.

// scratch returns a function that makes transactions of a cluster admin. In each, the run r1 of the instance i1 has
// GPU-0 of the node n1, and MIG-1 is a slice of GPU-1.
func scratch(t *testing.T) func() *entryTx {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-0,GPU-1,MIG-1<GPU-1\ncreate i1 gpus=1 run=r1 on=n1/GPU-0\nreport n1 run=r1:running")
	v := w.store.View()
	return func() *entryTx {
		return withRules(&entryTx{Txn: v.txn.Fork(), env: Envelope{Caller: boundaryAdmin}, at: v.At(), index: v.Index() + 1, position: &position{}})
	}
}

// changeRow writes a changed copy of a row, and returns the copy.
func changeRow[T any](tx *entryTx, table *memdb.Table[T], id string, change func(*T)) *T {
	row := *table.Get(tx, "id", id)
	change(&row)
	table.Put(tx, &row)
	return &row
}

func expectEqual[T comparable](t *testing.T, what any, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%+v: got %v, want %v", what, got, want)
	}
}
