package gc

import (
	"context"
	"log/slog"
	"testing"

	"berth/runtime"
	"berth/runtime/runtimetest"
)

type withoutRuns struct{ Runs }

func (withoutRuns) UsesImage(runtime.Image) bool { return false }

func TestPinnedImagesGoLast(t *testing.T) {
	fake := runtimetest.New()
	fake.SetImageDisk(runtime.DiskUse{Used: 99, Total: 100})
	pull := func(reference string) string {
		digest := fake.Offer(runtimetest.Remote{Reference: reference})
		if _, err := fake.Pull(t.Context(), runtime.ImageSource{Reference: reference}, nil); err != nil {
			t.Fatal(err)
		}
		return digest
	}
	pinned := pull("registry.test/pinned:1")
	pull("registry.test/unused:1")
	c := New(Config{Runtime: fake, Runs: withoutRuns{}, Log: slog.New(slog.DiscardHandler), Images: ImagePolicy{High: 85, Low: 75},
		ImagesChanged: func(context.Context) {}})
	for i, step := range []struct {
		urgent bool
		left   int
	}{{true, 1}, {false, 1}, {true, 0}} {
		c.removeUnusedImages(t.Context(), []string{pinned}, step.urgent)
		if left, _ := fake.Images(t.Context()); len(left) != step.left || len(left) == 1 && left[0].Digest != pinned {
			t.Errorf("step %d leaves %v", i, left)
		}
	}
}
