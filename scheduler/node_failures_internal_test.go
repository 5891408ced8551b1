package scheduler

import (
	"testing"
	"time"

	"berth/state"
	"berth/state/fit"
)

func TestRestartWaitsOnlyForAPlaceThatCanTakeIt(t *testing.T) {
	failed := &state.FailedPlaces{Nodes: []string{"a"}, Devices: []string{"GPU-a-00"}}
	for name, c := range map[string]struct {
		other NodeInfo
		waits bool
	}{
		"busy":         {withHolder(newTestNode("b", t4, 1), 1000, 0), true},
		"cordoned":     {withChange(newTestNode("b", t4, 1), func(n *NodeInfo) { n.Status = fit.NodeCordoned }), false},
		"another kind": {newTestNode("b", a100, 1), false},
	} {
		d := newDemand(&Request{Resources: gpus(1, "t4"), Failed: failed})
		if got := roundOn(newTestNode("a", t4, 1), c.other).fitsElsewhere(d); got != c.waits {
			t.Errorf("the other node is %s: waits %v", name, got)
		}
	}
}

func TestTimeUntilRetry(t *testing.T) {
	now := time.Unix(1000, 0)
	waits := map[string]time.Time{"over": now.Add(-time.Second), "now": now, "next": now.Add(time.Second), "later": now.Add(time.Minute)}
	for range 20 { // the order of a map is random
		if got := timeUntilRetry(&state.FailedPlaces{WaitUntil: waits}, now); got != time.Second {
			t.Fatalf("the next wait ends in %s", got)
		}
	}
	if got := timeUntilRetry(nil, now); got != 0 {
		t.Errorf("a run without failures waits for %s", got)
	}
}
