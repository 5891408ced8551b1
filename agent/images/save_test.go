package images

import (
	"context"
	"slices"
	"testing"

	"berth/agent/reports"
	"berth/model"
	"berth/model/setupcache"
	"berth/runtime"
	"berth/runtime/runtimetest"
)

// savingRuntime saves any container, and leaves out a login each time.
type savingRuntime struct {
	*runtimetest.Fake
	saved []runtime.Image
}

func (r *savingRuntime) Save(_ context.Context, spec runtime.SaveSpec) (runtime.Saved, error) {
	image := runtime.Image{Reference: spec.Name, Digest: "sha256:1"}
	r.saved = append(r.saved, image)
	return runtime.Saved{Image: image, Logins: []string{"/root/.netrc"}}, nil
}

func (r *savingRuntime) Images(ctx context.Context) ([]runtime.Image, error) {
	images, err := r.Fake.Images(ctx)
	return slices.Concat(images, r.saved), err
}

func TestRepeatedSaveOfASetupKeepsItsFindings(t *testing.T) {
	const base = "registry.lab/train:1"
	node := &savingRuntime{Fake: runtimetest.New()}
	node.Offer(runtimetest.Remote{Reference: base})

	queue := reports.New()
	go queue.Run(t.Context(), func(context.Context, model.Report) error { return nil })
	s := NewService(New(Config{Node: "alpha", Runtime: node, Reports: queue, Pulled: func() {}}))

	instruction := model.SaveInstruction{
		Name: setupcache.ImageName("train", "job"),
		Base: model.ImageSource{Reference: base},
	}
	for attempt := range 2 {
		saved, err := s.SaveContainer(t.Context(), instruction)
		if err != nil {
			t.Fatal(err)
		}
		if len(saved.Logins) != 1 {
			t.Errorf("attempt %d left out %q, want one login", attempt, saved.Logins)
		}
	}
	if len(node.saved) != 1 {
		t.Errorf("the image was saved %d times", len(node.saved))
	}
}
