package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

func TestImagesToRemove(t *testing.T) {
	tier.Invariant(t)
	day := func(n int) time.Time { return time.Date(2026, 11, n, 0, 0, 0, 0, time.UTC) }
	pulled := func(reference string, size int64, at, used time.Time) imageUse {
		return imageUse{Image: runtime.Image{Reference: reference, Digest: "d-" + reference, Size: size, Pulled: at}, LastUsed: used}
	}
	named := func(u imageUse, digest string) imageUse {
		u.Digest = digest
		return u
	}
	inUse := func(u imageUse) imageUse {
		u.InUse = true
		return u
	}
	old, middle, young := pulled("old", 5, day(1), time.Time{}), pulled("middle", 5, day(1), day(9)), pulled("young", 5, day(20), time.Time{})
	imported := imageUse{Image: runtime.Image{Reference: "imported", Digest: "d-imported", Size: 50}}
	for _, test := range []struct {
		name      string
		images    []imageUse
		used      int64 // of 100
		keep      []string
		high, low int
		want      []string
	}{
		{"below high water", []imageUse{old}, 85, nil, 85, 75, nil},
		{"one is enough", []imageUse{young, middle, old}, 88, nil, 85, 83, []string{"old"}},
		{"last use counts, not the pull", []imageUse{young, middle, old}, 90, nil, 85, 80, []string{"old", "middle"}},
		{"all, and it still isn't enough", []imageUse{young, middle, old}, 99, nil, 85, 10, []string{"old", "middle", "young"}},
		{"in use", []imageUse{inUse(old), middle}, 90, nil, 85, 80, []string{"middle"}},
		{"imported", []imageUse{imported, young}, 90, nil, 85, 80, []string{"young"}},
		{"kept", []imageUse{pulled("ghcr.io/lab/a/b:1", 5, day(1), day(1)), old}, 90, []string{"ghcr.io/lab/*"}, 85, 80, []string{"old"}},
		{"kept by name", []imageUse{middle, old}, 90, []string{"old"}, 85, 80, []string{"middle"}},
		{"a pattern is for the whole name", []imageUse{middle, old}, 90, []string{"ol", "ld", "o.d"}, 85, 85, []string{"old"}},
		{"two names, one in use", []imageUse{named(old, "d"), named(inUse(young), "d"), middle}, 90, nil, 85, 85, []string{"middle"}},
		{"two names go together, by their last use", []imageUse{named(old, "d"), middle, named(young, "d")}, 90, nil, 85, 80, []string{"middle", "old", "young"}},
		{"nothing is freed twice", []imageUse{named(old, "d"), named(pulled("older", 5, day(1), day(1)), "d"), middle},
			90, nil, 85, 80, []string{"old", "older", "middle"}},
		{"low above high", []imageUse{old, middle}, 90, nil, 85, 95, []string{"old"}},
		{"off", []imageUse{old}, 99, nil, 0, 0, nil},
		{"no volume", []imageUse{old}, 0, nil, 85, 75, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			got := imagesToRemove(test.images, runtime.DiskUse{Used: test.used, Total: 100}, test.keep, test.high, test.low)
			if diff := cmp.Diff(test.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
	many := []imageUse{young}
	for i := range maxUnusedImages {
		many = append(many, pulled(fmt.Sprint("tiny-", i), 1, day(21), time.Time{}))
	}
	for unused, want := range map[int]int{maxUnusedImages: 0, maxUnusedImages + 1: 1} {
		got := imagesToRemove(many[:unused], runtime.DiskUse{Used: 10, Total: 100}, nil, 85, 75)
		if len(got) != want || want > 0 && got[0] == "young" {
			t.Errorf("of %d small images %v go, want %d", unused, got, want)
		}
	}
	if got := imagesToRemove([]imageUse{old}, runtime.DiskUse{}, nil, 85, 75); got != nil {
		t.Errorf("of a disk without a size: %v", got)
	}
}

// The collector remembers the last use of images and checks the disk after each
// removal.
func TestImageCollector(t *testing.T) {
	store := runtimetest.New("imported")
	for _, reference := range []string{"registry.test/a:1", "registry.test/b:1", "registry.test/c:1"} {
		store.Offer(runtimetest.Remote{Reference: reference})
		if _, err := store.Pull(t.Context(), runtime.ImageSource{Reference: reference}, nil); err != nil {
			t.Fatal(err)
		}
	}
	c := &imageCollector{Store: store, Policy: ImagePolicy{High: 85, Low: 75}}
	now := time.Now().Add(time.Hour)
	run := func(inUse string, want ...string) {
		t.Helper()
		now = now.Add(time.Hour)
		removed, err := c.RunOnce(t.Context(), now, func(i runtime.Image) bool { return i.Reference == inUse })
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, removed); diff != "" {
			t.Errorf("removed (-want +got):\n%s", diff)
		}
	}
	for _, used := range []string{"registry.test/b:1", "registry.test/c:1", "registry.test/a:1"} {
		run(used)
	}
	store.SetImageDisk(runtime.DiskUse{Used: 90, Total: 100})
	store.FailNext("RemoveImage", runtime.ErrInUse) // b: a container uses it meanwhile
	run("", "registry.test/c:1", "registry.test/a:1")
	store.SetImageDisk(runtime.DiskUse{Used: 80, Total: 100})
	run("")
	store.SetImageDisk(runtime.DiskUse{Used: 90, Total: 100})
	odd := errors.New("odd")
	store.FailNext("RemoveImage", odd)
	if _, err := c.RunOnce(t.Context(), now, func(runtime.Image) bool { return false }); !errors.Is(err, odd) {
		t.Errorf("an error of RemoveImage: %v", err)
	}
	for _, call := range []string{"RemoveUnfinishedPulls", "DiscardLayers"} {
		if _, err := store.Pull(t.Context(), runtime.ImageSource{Reference: "registry.test/b:1"}, nil); err != nil {
			t.Fatal(err)
		}
		store.FailNext(call, odd)
		removed, err := c.RunOnce(t.Context(), now, func(runtime.Image) bool { return false })
		if !errors.Is(err, odd) || !slices.Equal(removed, []string{"registry.test/b:1"}) {
			t.Errorf("%s fails on a full disk: removed %v, %v", call, removed, err)
		}
	}
	run("")
}

// TestImagesPulledInAdvance checks that an image that was pulled in advance stays until its first use, but not for
// ever.
func TestImagesPulledInAdvance(t *testing.T) {
	for _, test := range []struct {
		used    bool
		passed  time.Duration
		removed bool
	}{{false, maxWaitForUse - time.Hour, false}, {false, maxWaitForUse, true}, {true, time.Hour, true}} {
		store := runtimetest.New()
		const reference = "registry.test/a:1"
		store.Offer(runtimetest.Remote{Reference: reference})
		image, err := store.Pull(t.Context(), runtime.ImageSource{Reference: reference, StaysUntilUsed: true}, nil)
		if err != nil {
			t.Fatal(err)
		}
		c := &imageCollector{Store: store, Policy: ImagePolicy{High: 85, Low: 75}}
		if _, err := c.RunOnce(t.Context(), image.Pulled, func(runtime.Image) bool { return test.used }); err != nil {
			t.Fatal(err)
		}
		store.SetImageDisk(runtime.DiskUse{Used: 90, Total: 100})
		removed, err := c.RunOnce(t.Context(), image.Pulled.Add(test.passed), func(runtime.Image) bool { return false })
		if err != nil || (len(removed) == 1) != test.removed {
			t.Errorf("%+v: removed %v, %v", test, removed, err)
		}
	}
}

// listedVolumes has at most one volume.
type listedVolumes struct {
	runtime.Volumes
	list []runtime.Volume
}

func (v listedVolumes) Inspect(context.Context, string) (runtime.Volume, error) {
	if len(v.list) == 0 {
		return runtime.Volume{}, runtime.ErrNotFound
	}
	return v.list[0], nil
}

func TestKeepListHasCompleteReferences(t *testing.T) {
	if !isOnKeepList([]string{"docker.io/library/*"}, "busybox:1") {
		t.Error("the complete reference doesn't match")
	}
}

func TestDiskAtHighWater(t *testing.T) {
	for used, want := range map[int64]int{85: 0, 86: 1} {
		store := runtimetest.New()
		store.Offer(runtimetest.Remote{Reference: "registry.test/a:1"})
		if _, err := store.Pull(t.Context(), runtime.ImageSource{Reference: "registry.test/a:1"}, nil); err != nil {
			t.Fatal(err)
		}
		store.SetImageDisk(runtime.DiskUse{Used: used, Total: 100})
		c := &imageCollector{Store: store, Policy: ImagePolicy{High: 85, Low: 75}}
		if removed, err := c.RunOnce(t.Context(), time.Now(), func(runtime.Image) bool { return false }); err != nil || len(removed) != want {
			t.Errorf("at %d %%: removed %v, %v", used, removed, err)
		}
	}
}

// On a full disk the least recently used image goes first, even if it is the larger one.
func TestSizeDoesNotCountOnAFullDisk(t *testing.T) {
	images := []imageUse{
		{Image: runtime.Image{Reference: "small", Digest: "1", Size: 5, Pulled: time.Unix(2, 0)}},
		{Image: runtime.Image{Reference: "large", Digest: "2", Size: 20, Pulled: time.Unix(1, 0)}},
	}
	if got := imagesToRemove(images, runtime.DiskUse{Used: 90, Total: 100}, nil, 85, 75); !slices.Equal(got, []string{"large"}) {
		t.Errorf("removed %v", got)
	}
}
