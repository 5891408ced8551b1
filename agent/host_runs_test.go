package agent

import (
	"testing"

	"berth/model"
	"berth/runtime"
)

// The results of a run must stay while the run has a container or can get one.
func TestHasContainer(t *testing.T) {
	for _, test := range []struct {
		assignment *model.Assignment
		state      runtime.State
		want       bool
	}{{nil, "", false}, {nil, runtime.StateExited, true}, {wanted(model.PhasePulling), "", true}, {wanted(model.PhaseFailed), "", false}} {
		r := newIdleRunner(t, test.assignment)
		r.containerState = test.state
		if got := (nodeRuns{r.agent}).HasContainer(r.run); got != test.want {
			t.Errorf("%+v: %t", test, got)
		}
	}
}

func TestImageOfAnAssignmentIsInUse(t *testing.T) {
	a := wanted(model.PhasePulling)
	a.Spec.ImageDigest = "1"
	runs := nodeRuns{newIdleRunner(t, a).agent}
	for image, want := range map[runtime.Image]bool{{Reference: "demo", Digest: "2"}: true,
		{Reference: "x", Digest: "1"}: true, {Reference: "x", Digest: "2"}: false} {
		if runs.UsesImage(image) != want {
			t.Errorf("%+v: want %t", image, want)
		}
	}
}
