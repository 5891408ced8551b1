package state

import (
	"testing"
	"time"

	"berth/model"
)

// TestAdmissionForeseesPlacement requires that View.CheckAdmission returns what the next
// PlaceRuns finds.
func TestAdmissionForeseesPlacement(t *testing.T) {
	system := Caller{Principal: "system", Role: model.RoleSystem}
	for what, c := range map[string]struct {
		before string // commands after the creation of r1, a waiting interactive run
		want   model.Code
	}{
		"free":                {"", ""},
		"limit reached":       {"create i2 in=w1 run=r2 on=n1\nupdate w1 max=1", model.CodeConcurrency},
		"another's runs":      {"create i2 run=r2 on=n1\nupdate w1 max=1", ""},
		"kill switch":         {"switch w1 kill-switch", model.CodeKillSwitch},
		"cluster kill switch": {"switch c1 cluster-kill-switch", model.CodeKillSwitch},
	} {
		w := newWorld(t)
		w.play("init\nreport n1 facts ready\nworkspace w1 name=team\ncreate i1 in=w1 run=r1 why=\"waiting_for_gpu|none free\"")
		if c.before != "" {
			w.play(c.before)
		}
		view := w.store.View()
		said := view.CheckAdmission(view.Run("r1"), nil, time.Time{})
		w.apply(&PlaceRuns{Placements: []Placement{{Run: "r1", Suggestion: Suggestion{Node: "n1"}}}}, system)
		run := w.store.View().Run("r1")
		switch {
		case c.want == "" && (said != nil || run.Phase != model.PhaseAssigned):
			t.Errorf("%s: the view says %v, the entry %s (%s)", what, said, run.Phase, run.Reason)
		case c.want != "" && (said == nil || said.Code != c.want || run.Reason != string(c.want) || run.Message != said.Message):
			t.Errorf("%s: the view says %v, the entry %s (%s), want %s", what, said, run.Phase, run.Reason, c.want)
		}
	}
}

func TestFreeRunStartsWhileBudgetIsReserved(t *testing.T) {
	w := newArrayWorld(t, "\nprice gpu:A100=3.60\nupdate w0 daily=1", "on=n1/GPU-0")
	w.want("create paid gpus=1 run=p1 by=bob", "$0.00 left")
	w.want("create free run=f1 by=bob", "run.pending")
	if v := w.store.View(); v.CheckAdmission(v.Run("f1"), nil, time.Time{}) != nil {
		t.Error("the scheduler would skip the run")
	}
	w.want("place f1@n1", "run.assigned")
}
