package state

import (
	"fmt"
	"math"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

// A member can't fill the audit log with refused commands, also not with many service keys.
func TestRefusalsAreCounted(t *testing.T) {
	tier.Invariant(t)
	w, _ := newCrowdedWorld(t)
	first := lastAudit(w.store.View())
	refuse := func(user, workspace string, times int) (records uint64) {
		before := lastAudit(w.store.View())
		for range times {
			if res := w.applyAt(w.clock, &RevokeKey{ID: "x"}, Caller{Principal: user, Role: model.RoleMember, Workspace: workspace}); res.Err == nil {
				t.Fatal("the key exists")
			}
		}
		return lastAudit(w.store.View()) - before
	}
	for _, step := range []struct {
		times int
		want  uint64
	}{{dailyRefusalRecords, dailyRefusalRecords}, {dailyRefusalRecords - 1, 0}, {1, 1}, {dailyRefusalRecords, 0}, {5 * dailyRefusalRecords, 2}} {
		if n := refuse("eve", "", step.times); n != step.want {
			t.Errorf("%d further refusals have %d records, want %d", step.times, n, step.want)
		}
	}
	for r := range w.store.View().AuditsBefore(math.MaxUint64) {
		if r.Count != 8*dailyRefusalRecords {
			t.Errorf("the latest record stands for %d refusals", r.Count)
		}
		break
	}
	if n := refuse("bob", "", 1); n != 1 {
		t.Error("a refusal of another user has no record")
	}
	invented := uint64(0)
	for n := range 3 * dailyRefusalRecords {
		w.play(fmt.Sprintf("issue s%d workspace workspace=w0 service", n))
		invented += refuse(fmt.Sprint("key-s", n), "w0", 1)
	}
	if want := uint64(dailyRefusalRecords + 1); invented != want {
		t.Errorf("refusals in many names have %d records, want %d", invented, want)
	}
	w.clock = w.clock.Add(24 * time.Hour)
	if n := refuse("eve", "", 1); n != 1 {
		t.Error("a day later a refusal has no record")
	}
	verifier := model.AuditVerifier{}
	for r := range w.store.View().Audits(first) {
		if err := verifier.Verify(r); err != nil {
			t.Error(err)
		}
	}
}

// A member can't fill the audit log with changes. The member's own work goes on, and no other change is without a record.
func TestChangesAreCounted(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	w := newWorld(t)
	w.play("init\nmember w0 eve\ncreate i1 by=eve\nissue k1 user user=eve")
	repeat := func(cmd Command, times, wantDone int, wantRecords uint64) {
		t.Helper()
		done, before := 0, lastAudit(w.store.View())
		for range times {
			if w.applyAt(w.clock, cmd, Caller{Principal: "eve", Role: model.RoleMember}).Err == nil {
				done++
			}
		}
		if records := lastAudit(w.store.View()) - before; done != wantDone || records != wantRecords {
			t.Errorf("%d times %T: %d are done, with %d records; want %d and %d", times, cmd, done, records, wantDone, wantRecords)
		}
	}
	stop, secret := &StopInstance{ID: "i1"}, &SetSecret{Name: "A", Workspace: "w0", Value: model.SealedSecret{Ciphertext: []byte{1}}}
	repeat(stop, dailyChangeRecords, dailyChangeRecords, dailyChangeRecords-1) // the creation has the first record
	repeat(stop, dailyChangeRecords, dailyChangeRecords, 1)
	repeat(secret, dailyChangeRecords, dailyChangeRecords, dailyChangeRecords)
	repeat(secret, dailyRefusalRecords+1, 0, dailyRefusalRecords)
	repeat(&RevokeKey{ID: "k1"}, 2, 1, 1)
	w.clock = w.clock.Add(24 * time.Hour)
	repeat(secret, 1, 1, 1)
}
