package state

import (
	"testing"
	"time"

	"berth/model"
)

// applyAt applies a command with a time on the leader's clock.
func (w *world) applyAt(at time.Time, cmd Command, by Caller) Result {
	w.clock = at.Add(-time.Second) // apply adds a second
	return w.apply(cmd, by)
}

// TestTimeLimits requires that each time limit takes effect exactly at its time.
func TestTimeLimits(t *testing.T) {
	w := newPopulatedWorld(t)
	system := Caller{Role: model.RoleSystem}
	start := w.clock.Add(time.Hour)

	t.Run("join token", func(t *testing.T) {
		w.applyAt(start, &CreateToken{ID: "t", Role: model.NodeWorker, Hash: "h", Uses: 9, TTLSeconds: 60}, boundaryAdmin)
		end := start.Add(time.Minute)
		join := func(id string) Command {
			return &AdmitNode{Token: "t", Secret: "h", Node: id, Name: id, Role: model.NodeWorker, Key: id}
		}
		if res := w.applyAt(end.Add(-time.Microsecond), join("in-time"), system); res.Err != nil {
			t.Error(res.Err)
		}
		if res := w.applyAt(end, join("late"), system); res.Err == nil {
			t.Error("an expired token admits a node")
		}
	})
	t.Run("idempotency key", func(t *testing.T) {
		at := start.Add(time.Hour)
		by := boundaryAdmin
		by.IdempotencyKey = &IdempotencyKey{Scope: "s", Body: "b"}
		create := func(id string) Command { return &CreateWorkspace{ID: id, Slug: id} }
		w.applyAt(at, create("first"), by)
		if res := w.applyAt(at.Add(idempotencyRetention), create("second"), by); !res.Replay {
			t.Errorf("after %s the request is carried out again: %+v", idempotencyRetention, res)
		}
		if res := w.applyAt(at.Add(idempotencyRetention+time.Microsecond), create("third"), by); res.Replay || res.Err != nil {
			t.Errorf("after more than %s the key is still in use: %+v", idempotencyRetention, res)
		}
	})
	t.Run("deletion of an instance", func(t *testing.T) {
		now := start.Add(48 * time.Hour)
		create := func(id string, until time.Time) Command {
			return &CreateInstance{ID: id, Workspace: "w0", Name: id, Kind: model.KindJob, ToBeDeletedAt: until,
				Spec: model.RunSpec{Image: "demo"}, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100}}
		}
		if res := w.applyAt(now, create("past", now), boundaryAdmin); res.Err == nil {
			t.Error("an instance is created that ends now")
		}
		end := now.Add(3 * time.Hour)
		if res := w.applyAt(now, create("limited", end), boundaryAdmin); res.Err != nil {
			t.Fatal(res.Err)
		}
		tick := func(at time.Time) *model.Instance {
			w.applyAt(at, &Tick{}, system)
			return w.store.View().Instance("limited")
		}
		if i := tick(end.Add(-endWarning - time.Microsecond)); i.Warning != nil {
			t.Error("the warning came too early")
		}
		if i := tick(end.Add(-endWarning)); i.Warning == nil {
			t.Error("there is no warning an hour before the end")
		}
		if i := tick(end.Add(-time.Microsecond)); i == nil {
			t.Error("the instance is deleted too early")
		}
		if i := tick(end); i != nil {
			t.Error("the instance isn't deleted at its time")
		}
	})
}
