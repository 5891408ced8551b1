package runtimetest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/model/oci"
	"berth/runtime"
)

// pulls runs the conformance tests for pulling from registries. The tests call s.Offer to put an image in a registry,
// so they're skipped if that hook is nil. Each test expects an empty image store, and leaves it empty.
func (s *suite) pulls(t *testing.T) {
	if s.Offer == nil {
		return
	}

	for _, test := range []struct {
		name string
		run  func(*suite, *testing.T)
	}{
		{"pull", (*suite).pull},
		{"pull what is here", (*suite).pullAgain},
		{"pull a tag that has moved", (*suite).pullMovedTag},
		{"pull a digest", (*suite).pullDigest},
		{"pull with a login", (*suite).pullLogin},
		{"pull what can't be", (*suite).pullRefused},
		{"pull twice at once", (*suite).pullTwice},
		{"pull and give up", (*suite).pullGivesUp},
		{"disk of the images", (*suite).imageDisk},
	} {
		t.Run(test.name, func(t *testing.T) {
			test.run(s, t)
			s.wantImages(t) // no images are left
		})
	}
}

func (s *suite) mustPull(t *testing.T, source runtime.ImageSource, progress func(oci.PullProgress)) runtime.Image {
	t.Helper()
	image, err := s.Runtime.Pull(t.Context(), source, progress)
	if err != nil {
		t.Fatalf("Pull: %v", err)
	}
	return image
}

func (s *suite) mustRemove(t *testing.T, reference string) {
	t.Helper()
	if err := s.Runtime.RemoveImage(context.Background(), reference); err != nil {
		t.Errorf("RemoveImage: %v", err)
	}
}

func (s *suite) pull(t *testing.T) {
	reference := s.Offer(t, Remote{Reference: "lab/train:1"})
	source := runtime.ImageSource{Reference: reference}
	digest, err := s.Runtime.Resolve(t.Context(), source)
	if err != nil || !strings.HasPrefix(digest, "sha256:") {
		t.Fatalf("Resolve gives %q, %v", digest, err)
	}
	s.wantImages(t) // Resolve must not pull the image

	var last oci.PullProgress
	before := time.Now().UTC().Truncate(time.Second)
	image := s.mustPull(t, source, func(p oci.PullProgress) {
		if p.DoneBytes < last.DoneBytes || p.DoneBytes > p.TotalBytes || p.LayersDone > p.Layers {
			t.Errorf("progress is %+v after %+v", p, last)
		}
		last = p
	})

	pulledNow := !image.Pulled.Before(before) && !image.Pulled.After(time.Now())
	if image.Reference != reference || image.Digest != digest || image.Size <= 0 || !pulledNow {
		t.Errorf("pulled %+v, want %s with digest %s and the current time", image, reference, digest)
	}
	downloaded := last.DoneBytes == last.TotalBytes && last.LayersDone == last.Layers
	if last.Reference != reference || !downloaded || last.Layers == 0 || !last.Unpacking {
		t.Errorf("at the end progress is %+v", last)
	}

	s.wantImages(t, image)
	s.mustRemove(t, reference)
}

func (s *suite) pullAgain(t *testing.T) {
	reference := s.Offer(t, Remote{Reference: "lab/again:1"})
	first := s.mustPull(t, runtime.ImageSource{Reference: reference}, nil)
	again := s.mustPull(t, runtime.ImageSource{Reference: reference, Digest: first.Digest}, nil)
	if again.Reference != first.Reference || again.Digest != first.Digest {
		t.Errorf("pulled again: %+v, was %+v", again, first)
	}

	s.wantImages(t, again)
	s.mustRemove(t, reference)
}

func (s *suite) pullMovedTag(t *testing.T) {
	reference := s.Offer(t, Remote{Reference: "lab/moved:1"})
	old := s.mustPull(t, runtime.ImageSource{Reference: reference}, nil)

	s.Offer(t, Remote{Reference: "lab/moved:1", Version: "2"})
	rebuilt := s.mustPull(t, runtime.ImageSource{Reference: reference}, nil)

	// The old image must still be there, under its digest.
	old.Reference = strings.TrimSuffix(reference, ":1") + "@" + old.Digest
	s.wantImages(t, rebuilt, old)

	s.mustRemove(t, reference)
	s.mustRemove(t, old.Reference)
}

func (s *suite) pullDigest(t *testing.T) {
	reference := s.Offer(t, Remote{Reference: "lab/pinned:1"})
	absent := "sha256:" + strings.Repeat("0", 64)
	sources := []runtime.ImageSource{
		{Reference: reference, Digest: absent},
		{Reference: reference + "@" + absent},
	}
	for _, source := range sources {
		_, err := s.Runtime.Resolve(t.Context(), source)
		wantError(t, "Resolve of an absent digest", err, runtime.ErrNotFound)
		_, err = s.Runtime.Pull(t.Context(), source, nil)
		wantError(t, "Pull of an absent digest", err, runtime.ErrNotFound)
	}

	digest, err := s.Runtime.Resolve(t.Context(), runtime.ImageSource{Reference: reference})
	if err != nil {
		t.Fatal(err)
	}
	image := s.mustPull(t, runtime.ImageSource{Reference: reference, Digest: digest}, nil)
	if image.Digest != digest || image.Reference != reference {
		t.Errorf("pulled %+v, want digest %s", image, digest)
	}
	s.mustRemove(t, reference)
}

func (s *suite) pullLogin(t *testing.T) {
	reference := s.Offer(t, Remote{Reference: "private/train:1", Username: "ada", Password: "open-sesame"})
	for name, source := range map[string]runtime.ImageSource{
		"anonymous": {Reference: reference},
		"wrong":     {Reference: reference, Username: "ada", Password: "shut-sesame"},
	} {
		_, err := s.Runtime.Resolve(t.Context(), source)
		wantError(t, name+" Resolve", err, runtime.ErrDenied)
		_, err = s.Runtime.Pull(t.Context(), source, nil)
		wantError(t, name+" Pull", err, runtime.ErrDenied)
		if err != nil && strings.Contains(err.Error(), "sesame") {
			t.Errorf("the error has the password: %v", err)
		}
		s.wantImages(t)
	}

	s.mustPull(t, runtime.ImageSource{Reference: reference, Username: "ada", Password: "open-sesame"}, nil)
	s.mustRemove(t, reference)
}

func (s *suite) pullRefused(t *testing.T) {
	offered := s.Offer(t, Remote{Reference: "lab/other:1"})
	arm := s.Offer(t, Remote{Reference: "lab/arm:1", Architecture: "arm64"})
	damaged := s.Offer(t, Remote{Reference: "lab/damaged:1", Damaged: true})

	for _, test := range []struct {
		name      string
		reference string
		want      error
	}{
		{"no reference", "Not An Image?", runtime.ErrInvalid},
		{"empty", "", runtime.ErrInvalid},
		{"absent tag", offered + "0", runtime.ErrNotFound},
		{"nothing listens", "127.0.0.1:1/lab/train:1", runtime.ErrRegistry},
		{"another architecture", arm, runtime.ErrPlatform},
		{"damaged", damaged, runtime.ErrInvalid},
	} {
		t.Run(test.name, func(t *testing.T) {
			source := runtime.ImageSource{Reference: test.reference}
			image, err := s.Runtime.Pull(t.Context(), source, func(oci.PullProgress) {})
			wantError(t, "Pull", err, test.want)
			if image != (runtime.Image{}) {
				t.Errorf("Pull returned an error and also %+v", image)
			}
			s.wantImages(t)
		})
	}
}

func (s *suite) pullTwice(t *testing.T) {
	reference := s.Offer(t, Remote{Reference: "lab/twice:1"})
	var group sync.WaitGroup
	for range 3 {
		group.Go(func() {
			if _, err := s.Runtime.Pull(t.Context(), runtime.ImageSource{Reference: reference}, nil); err != nil {
				t.Errorf("Pull: %v", err)
			}
		})
	}

	group.Wait()
	s.mustRemove(t, reference)
}

func (s *suite) pullGivesUp(t *testing.T) {
	reference := s.Offer(t, Remote{Reference: "lab/cancelled:1"})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	source := runtime.ImageSource{Reference: reference}
	if _, err := s.Runtime.Pull(ctx, source, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("Pull with a cancelled context: %v", err)
	}
	if _, err := s.Runtime.Resolve(ctx, source); !errors.Is(err, context.Canceled) {
		t.Errorf("Resolve with a cancelled context: %v", err)
	}
}

func (s *suite) imageDisk(t *testing.T) {
	use, err := s.Runtime.ImageDisk(t.Context())
	if err != nil || use.Used <= 0 || use.Total < use.Used {
		t.Errorf("ImageDisk gives %+v, %v", use, err)
	}
}
