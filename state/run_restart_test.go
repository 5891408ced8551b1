package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/model/process"
	"berth/test/support/tier"
)

// TestRestartCountBegins requires that a run of exactly RestartCountResetAfter begins a new series of
// restarts.
func TestRestartCountBegins(t *testing.T) {
	began := time.Unix(1_700_000_000, 0)
	for lasted, want := range map[time.Duration]bool{model.RestartCountResetAfter - 1: false, model.RestartCountResetAfter: true} {
		run := &model.Run{Times: model.RunTimes{Running: began}}
		if hasRunLong(run, began.Add(lasted)) != want {
			t.Errorf("after %s the restarts count as a new series: %v, want %v", lasted, !want, want)
		}
	}
}

// A gang with large variables and a broken image restarts without a limit.
func TestRestartLoopLeavesSpace(t *testing.T) {
	tier.Invariant(t)
	w := arrayWorld{newWorld(t)}
	w.store.SetTestCapacity(func(c *Capacity) { c.HistoryBytes = 1700 << 10 }) // a member's quarter holds four copies of the gang
	w.play("init\nreport n1 facts ready\nmember w0 ann\nmember w0 bob")
	gang := w.build(parseLine(t, "gang g kind=job members=2 restart=on-failure")).(*CreateInstance)
	gang.Spec.Env = []process.EnvVar{{Name: "LARGE", Value: strings.Repeat("x", 30<<10)}}
	w.apply(gang, annCaller)
	latest := w.store.View().Gang("g")
	for ; latest[0].Phase == model.PhasePending && latest[0].Attempt < 120; latest = w.store.View().Gang("g") {
		w.play(fmt.Sprintf("clock 5m\nplace %s@n1 %s@n1\nreport n1 run=%[1]s:failed run=%[2]s:failed", latest[0].ID, latest[1].ID))
	}
	if n := latest[0].Attempt; n < 20 || !strings.Contains(latest[0].Message+latest[1].Message, "quota is nearly exhausted") {
		t.Errorf("run %d is %s: %s", n, latest[0].Phase, latest[0].Message)
	}
	w.want("create b kind=job run=b by=bob", "] ok b")
	w.want("create a kind=job run=a by=ann", "] ok a")
}
