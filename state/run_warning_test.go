package state

import (
	"testing"
	"time"

	"berth/model"
)

// A warning about idle GPUs ends while there is no leader. The next leader warns again before it stops the run.
func TestNewLeaderRepeatsIdleWarning(t *testing.T) {
	w := arrayWorld{newWorld(t)}
	w.want("init", "ok")
	w.want("report n1 facts ready gpus=GPU-0", "ok")
	w.want("create nb gpus=1 idle=3600 run=r1 on=n1/GPU-0", "run.assigned")
	w.want("report n1 run=r1:running", "run.running")
	w.want("report n1 idle=r1", "run.ends_soon")
	for _, want := range []model.RunDesired{model.RunDesiredRunning, model.RunDesiredStopped} {
		w.index, w.clock = w.index+1, w.clock.Add(11*time.Minute)
		must(w.store.ApplyInTerm(w.index, 2, must(Encode(&Tick{}, Caller{Role: model.RoleSystem}, w.clock))))
		if got := w.store.View().Run("r1").Desired; got != want {
			t.Errorf("at %s the node should %s the run, not %s", w.clock, want, got)
		}
	}
}
