package tenancy

import (
	"testing"

	"berth/model"
)

func TestKillText(t *testing.T) {
	a := model.StoppedRun{Run: "r1", Name: "nb", User: "alice", Node: "n1", NodeName: "gpu-1"}
	b := model.StoppedRun{Run: "r2", User: "bob"}
	for want, k := range map[string]*model.KillSwitch{
		"no active runs":                                    {},
		"1 run stopping (nb by alice on gpu-1)":             {Runs: []model.StoppedRun{a}},
		"2 runs stopping (nb by alice on gpu-1, r2 by bob)": {Runs: []model.StoppedRun{a, b}},
		"1 run on unreachable nodes will stop on reconnect (r2 by bob with no deadline)": {Unreachable: []model.StoppedRun{b}},
	} {
		if got := stoppedRunsText(k, "stopping"); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
