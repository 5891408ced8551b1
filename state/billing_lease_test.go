package state

import (
	"testing"
	"time"

	"berth/model"
)

// A lease is overdue when less than half of the grant is left.
func TestOverdueLeases(t *testing.T) {
	w := newWorld(t)
	w.play("init\n\nreport n1 facts ready\n\nprice cpu=1\n\nupdate w0 daily=100\n\ncreate i1 run=r1 on=n1")
	v := w.store.View()
	paidUntil := v.Meter("r1").Lease.PaidUntil
	for left, overdue := range map[time.Duration]int{30 * time.Minute: 0, 30*time.Minute - time.Millisecond: 1} {
		if g := v.Costs(paidUntil.Add(-left)).LeaseGauges(); g.Hard != 1 || g.Overdue != overdue || overdue == 1 && g.OverdueLeft != left {
			t.Errorf("%s of an hour left: %+v", left, g)
		}
	}
}

func TestIdleWarningsAreCounted(t *testing.T) {
	w := newWorld(t)
	w.play("init\n\nreport n1 facts ready\n\ncreate i1 idle=300 run=r1 on=n1\n\nreport n1 run=r1:running\n\nreport n1 idle=r1")
	if g := w.store.View().Costs(w.store.View().At()).LeaseGauges(); g.Warnings[model.ReasonIdle] != 1 {
		t.Errorf("%+v", g)
	}
}

// TestRenewTwice requires one renewal for a run that a heartbeat names twice.
func TestRenewTwice(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready\nprice cpu=1\nupdate w0 daily=100\ncreate i1 run=r1 on=n1")
	stamp := w.boots["n1"]
	stamp.BoottimeMS += 30 * 60_000
	first := w.store.View().Meter("r1").Lease.GrantNumber
	said := model.RunLifetime{Run: "r1", LivedMS: 30 * 60_000}
	unknown := model.RunLifetime{Run: "r2", LivedMS: 1}
	w.applyUnchecked(&RenewLeases{Node: "n1", Stamp: stamp, Runs: []model.RunLifetime{said, unknown, said}}, Caller{Role: model.RoleSystem})
	if m := w.store.View().Meter("r1"); m.Lease.GrantNumber != first+1 {
		t.Errorf("grant %d, then %d", first, m.Lease.GrantNumber)
	}
}
