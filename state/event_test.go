package state

import (
	"fmt"
	"testing"

	"berth/model"
)

// TestEventRing requires that the latest 10 000 events are stored, and older ones deleted.
func TestEventRing(t *testing.T) {
	s := New()
	entry := func(index uint64, cmd Command) {
		t.Helper()
		e, err := Encode(cmd, Caller{Role: model.RoleSystem}, sampleTime)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Apply(index, e); err != nil {
			t.Fatal(err)
		}
	}
	entry(1, &InitCluster{ID: "c", Workspace: "w"})
	const maxEvents = 100
	s.SetTestCapacity(func(c *Capacity) { c.Events = maxEvents })
	last := uint64(maxEvents + 50)
	for i := uint64(2); i <= last; i++ {
		entry(i, &UpdateWorkspace{ID: "w"})
	}
	// A refused command has made an event. That event must not delete an old one.
	entry(last+1, &CreateInstance{ID: "i", Workspace: "w", Name: "i", Kind: model.KindJob, Spec: model.RunSpec{Image: "i"},
		Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 1000}, Start: true, Run: ""})
	for _, s := range []*Store{s, restored(t, s)} {
		seq, err := s.View().Events("")
		if err != nil {
			t.Fatal(err)
		}
		var ids []string
		for e := range seq {
			ids = append(ids, e.ID)
		}
		if len(ids) != maxEvents || ids[0] != "51.0" || ids[len(ids)-1] != fmt.Sprintf("%d.0", last) {
			t.Errorf("%d events are kept, from %s to %s", len(ids), ids[0], ids[len(ids)-1])
		}
	}
}
