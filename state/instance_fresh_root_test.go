package state

import "testing"

func TestFreshRootJoinsRestartInProgress(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-0\ncreate i1 run=r1 on=n1\nreport n1 run=r1:running")
	w.play("stop i1\nstart i1 run=r2\nstart i1 run=r3 fresh-root\nreport n1 run=r1:stopped")

	next := w.store.View().Run(w.longNames("r2"))
	if next == nil {
		t.Fatal("the promised run wasn't created")
	}
	expectEqual(t, "fresh root", next.Spec.FreshRoot, true)
}
