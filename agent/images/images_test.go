package images

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"berth/agent/reports"
	"berth/model"
	"berth/model/oci"
	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

// newStore returns a Store without a cluster.
func newStore(fake *runtimetest.Fake) *Store {
	return New(Config{Node: "alpha", Runtime: fake, Reports: reports.New(), Pulled: func() {}})
}

func TestPick(t *testing.T) {
	tier.Invariant(t)
	own := oci.Scope{Workspace: "w1", Owner: "eve"}.StoredName("g")
	images := []runtime.Image{{Reference: "a", Digest: "1"}, {Reference: "b", Digest: "2"}, {Reference: "c", Digest: "2"},
		{Reference: "w1=d", Digest: "2"}, {Reference: "w1=e", Digest: "4"}, {Reference: "w2=f", Digest: "5"},
		{Reference: "w1.1=g", Digest: "6"}, {Reference: own, Digest: "6"}, {Reference: "w1.z=g", Digest: "6"}}
	for _, test := range []struct{ reference, digest, want string }{
		{"a", "1", "a"}, {"b", "2", "b"}, {"c", "2", "c"}, {"a", "", ""},
		{"a", "2", "c"}, // the name has moved to another image; the pinned one has other names
		{"a", "3", ""}, {"d", "", ""},
		{"e", "4", "w1=e"}, {"f", "5", ""}, // images of other workspaces don't count
		{"g", "6", own}, // another member could delete the other images
	} {
		if got, ok := matchImage(images, oci.Scope{Workspace: "w1", Owner: "eve"}, test.reference, test.digest); got != test.want || ok != (test.want != "") {
			t.Errorf("pick(%q, %q) = %q, %v", test.reference, test.digest, got, ok)
		}
	}
}

// Runs can't add images without end, since a node reports all its images to the cluster.
func TestImagesAreLimited(t *testing.T) {
	tier.Invariant(t)
	fake := runtimetest.New()
	fake.Offer(runtimetest.Remote{Reference: "registry.lab/train:1"})
	s := newStore(fake)
	for count, want := range map[int]error{maxImages - 1: nil, maxImages: runtime.ErrNoSpace} {
		s.images = make([]runtime.Image, count)
		if _, err := s.pullForMember(t.Context(), oci.Scope{Workspace: "w"}, runtime.ImageSource{Reference: "registry.lab/train:1"}, nil); !errors.Is(err, want) {
			t.Errorf("with %d images: %v, want %v", count, err, want)
		}
	}
}

// A member with many images, or with a slow registry, doesn't delay the pulls of others in the workspace.
func TestPullsOfAMemberAreLimited(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		fake := runtimetest.New()
		fake.Offer(runtimetest.Remote{Reference: "registry.lab/train:1"})
		s := newStore(fake)
		release := fake.Block("Unpack")
		var started, done atomic.Int32
		pull := func(member string) {
			_, err := s.pullForMember(t.Context(), oci.Scope{Workspace: "w", Owner: member},
				runtime.ImageSource{Reference: "registry.lab/train:1"}, func(p oci.PullProgress) {
					if !p.Unpacking {
						started.Add(1)
					}
				})
			if err == nil {
				done.Add(1)
			}
		}
		for range maxMemberPulls + 3 {
			go pull("greedy")
		}
		synctest.Wait()
		if n := started.Load(); n != maxMemberPulls {
			t.Errorf("%d pulls of one member have started, want %d", n, maxMemberPulls)
		}
		go pull("other")
		synctest.Wait()
		if n := started.Load(); n != maxMemberPulls+1 {
			t.Errorf("the pull of another member waits")
		}
		release()
		synctest.Wait()
		if n := done.Load(); n != maxMemberPulls+4 {
			t.Errorf("%d pulls are done", n)
		}
	})
}

// A node doesn't send many images at a time, so that its runs aren't disturbed.
func TestBlobReadsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := runtimetest.New()
		s := NewService(newStore(fake))
		digest := "sha256:" + strings.Repeat("5", 64)
		release := fake.Block("ReadBlob")

		var readers sync.WaitGroup
		for range maxBlobReads + 1 {
			readers.Go(func() {
				_, err := s.ReadBlob(t.Context(), oci.Blob{Image: digest, Digest: digest}, 0)
				if model.CodeOf(err) != model.CodeNotFound {
					t.Errorf("a read didn't get its turn: %v", err)
				}
			})
		}

		synctest.Wait()
		if s.reads.TryAcquire(1) {
			t.Error("the node would start another read")
		}
		release()
		readers.Wait()
	})
}

func TestOnlyTheRegistryOfTheLoginGetsThePassword(t *testing.T) {
	login := &model.RegistryLogin{Host: "registry.test", Username: "eve", Password: model.NewSecret("secret")}
	for reference, want := range map[string]string{"registry.test/a:1": "secret", "other.test/a:1": "", "no reference": ""} {
		if got := imageSource(model.ImageSource{Reference: reference, Login: login}).Password; got != want {
			t.Errorf("%s gets the password %q", reference, got)
		}
	}
}
