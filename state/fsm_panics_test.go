package state

import (
	"testing"

	"berth/model"
)

// A panic rolls back all writes of its entry. The other entries of the batch stay, and a retry gets the same refusal.
func TestPanicLeavesOnlyRefusal(t *testing.T) {
	w, panics := newPopulatedWorld(t), 0
	w.store.OnPanic(func(string, any) { panics++ })
	w.store.PlantBug(func(v View, _ Command) {
		if v.Workspace("poison") != nil {
			panic("planted")
		}
	})
	var batch []Entry
	for _, id := range []string{"before", "poison", "poison", "after"} {
		by := Caller{Principal: "root", Role: model.RoleClusterAdmin, RequestID: id}
		data := must(Encode(&CreateWorkspace{ID: id, Slug: id, Plan: model.PlanPro}, by, w.clock))
		batch = append(batch, Entry{Index: w.index + uint64(len(batch)) + 1, Data: data})
	}
	results, v := must(w.store.ApplyBatch(batch, nil)), w.store.View()
	if panics != 1 || results[1].Err.Code != model.CodeRuleFailed || !results[2].Replay || v.Workspace("before") == nil || v.Workspace("after") == nil {
		t.Fatalf("I48: %d panics, results %+v", panics, results)
	}
	data := must(Encode(&CreateWorkspace{ID: "poison", Slug: "poison", Plan: model.PlanPro}, Caller{Role: model.RoleClusterAdmin}, w.clock))
	res := must(w.store.Apply(w.index+5, data))
	if err := nothingChanged(v, w.store.View(), res); err != nil || panics != 2 {
		t.Errorf("I48: %d panics: %v", panics, err)
	}
}
