package images

import (
	"context"
	"errors"
	"slices"
	"time"

	"berth/model/oci"
	"berth/runtime"
)

// Local images can become corrupted, so they're checked in two ways. A quick check (see Check) runs before an image is
// used. A scrub is a full check, which runs in the background.

// scrubInterval is the minimum time between scrubs of the same image. The runtime reads each layer only once a day (see
// runtime.CheckFull), so this is much shorter. Otherwise, a layer that a scrub skipped could go unread for two days.
const scrubInterval = time.Hour

// IsChecked reports whether an image can be used without calling Check.
func (s *Store) IsChecked(digest string) bool {
	_, ok := s.checked.Load(digest)
	return ok
}

// Suspect marks an image as possibly corrupted. It's checked again before its next use, and queued for a scrub.
func (s *Store) Suspect(digest string) {
	s.checked.Delete(digest)
	s.requestScrub(digest)
}

// Check looks for corruption in a local image and repairs it, which can take minutes. It returns ErrMissing if the
// image has to be pulled again.
func (s *Store) Check(ctx context.Context, reference, digest string) error {
	unlock, err := s.checkLocks.Lock(ctx, digest)
	if err != nil {
		return err
	}
	defer unlock()

	if s.IsChecked(digest) {
		return nil
	}

	err = s.cfg.Runtime.CheckImage(ctx, reference, runtime.CheckQuick)
	if errors.Is(err, runtime.ErrNotFound) {
		return ErrMissing
	}
	if err != nil {
		return err
	}

	s.checked.Store(digest, nil)
	s.requestScrub(digest)
	return nil
}

// findIntact is Find followed by Check.
func (s *Store) findIntact(ctx context.Context, owner oci.Scope, reference, digest string) (string, error) {
	found, err := s.Find(ctx, owner, reference, digest)
	if err != nil {
		return "", err
	}
	return found, s.Check(ctx, found, digest)
}

// requestScrub queues an image for Run to scrub. It never blocks.
func (s *Store) requestScrub(digest string) {
	select {
	case s.scrubs <- digest:
	default: // the queue is full; the image's next use will ask again
	}
}

// Run scrubs the queued images one at a time, until ctx is done.
func (s *Store) Run(ctx context.Context) {
	scrubbedAt := map[string]time.Time{} // keyed by digest
	for {
		select {
		case <-ctx.Done():
			return
		case digest := <-s.scrubs:
			if time.Since(scrubbedAt[digest]) < scrubInterval {
				continue
			}
			if completed := s.scrub(ctx, digest); completed {
				scrubbedAt[digest] = time.Now()
			}
		}
	}
}

// scrub runs a full check of an image. It reports whether the check completed, whatever it found.
func (s *Store) scrub(ctx context.Context, digest string) bool {
	images := s.known()
	at := slices.IndexFunc(images, func(i runtime.Image) bool { return i.Digest == digest })
	if at < 0 {
		return false
	}

	err := s.cfg.Runtime.CheckImage(ctx, images[at].Reference, runtime.CheckFull)
	if err != nil {
		s.checked.Clear() // other images may share a damaged layer
	}
	return !runtime.IsUnavailable(err)
}
