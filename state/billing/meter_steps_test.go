package billing

import (
	"testing"
	"time"
)

func TestEarliestStepExpiresNext(t *testing.T) {
	s := newFakeState()
	step := func(minutes time.Duration) Step { return Step{ExpiresAt: noon.Add(minutes * time.Minute)} }
	Meters.Put(s, &Meter{Run: "r", Workspace: "w1", Steps: []Step{step(2), step(1), step(3)}})
	if next := Open(s, s, noon, 1).ExpireSteps("r"); !next.Equal(noon.Add(time.Minute)) {
		t.Errorf("the next reservation ends at %s", next)
	}
}
