package server

import (
	"context"
	"slices"
	"testing"

	"berth/api/apitest"
	"berth/model"
	"berth/test/support/tier"
)

// SaveImage stores an image with the digest of the first of a.images.
func (a *testAgent) SaveImage(_ context.Context, order model.SaveInstruction) (model.SavedImage, error) {
	a.images[0].Reference = order.Name
	a.imported()
	return model.SavedImage{Image: a.images[0]}, nil
}

// TestSaveImage checks whose the image of an admin is, and that a node can't name an existing image.
func TestSaveImage(t *testing.T) {
	tier.Invariant(t)
	r, _ := newTeamRig(t)
	agent := r.withAgent()
	r.startInstance(as("eve"), "dev")
	saves := 0
	agent.imported = func() {
		saves++
		r.Report(model.Report{Images: new(slices.Concat(r.View().Node(nodeID).Images, agent.images))})
	}
	agent.images = []model.NodeImage{{Digest: digestOf("e")}}
	for range 2 {
		image := decode[model.ImageOnNode](t, r.requestAs(as("adam"), "POST", "instances/eve%2Fdev/image", `{"reference":"env"}`, "Idempotency-Key", "k"), 201)
		if image.Owner != "adam" || image.Digest != digestOf("e") || saves != 1 {
			t.Errorf("after %d saves, the image is %+v", saves, image)
		}
	}
	agent.images = []model.NodeImage{{Digest: apitest.Digest}}
	wantProblem(t, r.requestAs(as("eve"), "POST", "instances/dev/image", `{"reference":"env"}`), 500, model.CodeInternal, "returned an existing image")
}
