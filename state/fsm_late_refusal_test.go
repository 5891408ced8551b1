package state

import (
	"bytes"
	"testing"
	"time"

	"berth/model"
)

// A precondition is reported after its command has run. Two commands have then changed more than rows.
func TestLateRefusalChangesNothing(t *testing.T) {
	var saved bytes.Buffer
	if err := newPopulatedWorld(t).store.Snapshot().Write(&saved); err != nil {
		t.Fatal(err)
	}
	load, restore := partsOf("z", saved.Bytes(), saved.Len())
	for name, cmd := range map[string]Command{"reset": &ResetClock{}, "restore": restore} {
		t.Run(name, func(t *testing.T) {
			w, admin := newPopulatedWorld(t), Caller{Principal: "root", Role: model.RoleClusterAdmin}
			w.apply(&CreateWorkspace{ID: "later", Slug: "later", Plan: model.PlanPro}, admin)
			w.apply(load[0], Caller{Role: model.RoleSystem})
			admin.Precondition = &Precondition{Match: &IndexSet{Indexes: []uint64{1}}}
			before := w.store.View()
			res := must(w.store.Apply(w.index+1, must(Encode(cmd, admin, w.clock.Add(-time.Hour)))))
			after := w.store.View()
			if model.CodeOf(asError(res)) != model.CodeVersionMismatch || !after.At().Equal(before.At()) || after.Workspace("later") == nil {
				t.Fatalf("%+v; the time has moved by %s; the later workspace is %v", res, after.At().Sub(before.At()), after.Workspace("later"))
			}
			if err := nothingChanged(before, after, res); err != nil {
				t.Error(err)
			}
		})
	}
}
