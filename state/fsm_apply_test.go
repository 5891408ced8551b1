package state

import (
	"bytes"
	"testing"
	"time"

	"pgregory.net/rapid"

	"berth/model"
	"berth/state/memdb"
)

// regrouped applies the log of the model again in other batches. Some entries are damaged, some
// come twice. Results and state must be the same.
func (m *modelRun) regrouped(t *rapid.T) {
	s := New()
	for at := 0; at < len(m.log); {
		batch := append([]Entry{}, m.log[at:min(at+upTo(t, 50, "batch")+1, len(m.log))]...)
		damaged := len(batch)
		if upTo(t, 9, "whole") == 0 {
			damaged = upTo(t, len(batch)-1, "damaged")
			batch[damaged].Data = batch[damaged].Data[1:]
		}
		ends := int64(upTo(t, 20, "ends") + 2)
		results, err := s.ApplyBatch(batch, func(at time.Time) bool { return at.UnixMicro()%ends == 0 })
		if len(results) > damaged || err != nil && len(results) != damaged || err == nil && len(results) == 0 {
			t.Fatalf("a batch of %d, of which entry %d is damaged, gave %d results and %v", len(batch), damaged, len(results), err)
		}
		for i, res := range results {
			if got := must(memdb.Marshal(res)); !bytes.Equal(got, m.answered[at+i]) {
				t.Fatalf("entry %d of a batch from %d on: %+v, alone it was %x", at+i+1, at+1, res, m.answered[at+i])
			}
		}
		at += len(results)
		if s.View().Index() == 0 && at > 0 {
			t.Fatalf("after %d entries nothing is seen", at)
		}
		if again := upTo(t, min(at, 3), "again"); again > 0 {
			if _, err := s.ApplyBatch(m.log[at-again:at], nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	m.same(t, s, m.replicas[0])
}

// TestBatchIsSeenWhole requires that readers see all entries of a batch at once, and that
// watchers wake then.
func TestBatchIsSeenWhole(t *testing.T) {
	w := newPopulatedWorld(t)
	view := w.store.View()
	var batch []Entry
	for _, id := range []string{"b1", "b2"} {
		cmd := &CreateWorkspace{ID: id, Slug: id, Plan: model.PlanPro}
		data, err := Encode(cmd, Caller{Principal: "root", Role: model.RoleClusterAdmin}, w.clock)
		if err != nil {
			t.Fatal(err)
		}
		batch = append(batch, Entry{Index: w.index + uint64(len(batch)) + 1, Data: data})
	}
	results, err := w.store.ApplyBatch(batch, func(time.Time) bool {
		if now := w.store.View(); now.Index() != view.Index() || now.Workspace("b1") != nil {
			t.Error("a reader sees half a batch")
		}
		return false
	})
	if err != nil || len(results) != 2 || results[0].Err != nil || results[1].Err != nil {
		t.Fatal(results, err)
	}
	if now := w.store.View(); now.Workspace("b1") == nil || now.Workspace("b2") == nil || now.Index() != view.Index()+2 {
		t.Errorf("after it the state is at index %d", now.Index())
	}
	if err := view.Wait(t.Context(), TopicWorkspaces); err != nil {
		t.Error(err)
	}
}
