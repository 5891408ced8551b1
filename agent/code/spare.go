package code

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"time"

	"berth/internal/retry"
)

// Only an idle tree can be updated in place. People often edit their code while its previous version is still running,
// so the store unpacks a second, idle copy of a running job's tree in the background. That copy is called a spare.

const (
	// spareDelay keeps a spare from slowing down its job's start. A job that ends sooner leaves its own tree idle.
	spareDelay = time.Second
	// maxSpareBytes limits the disk space that's spent on a guess.
	maxSpareBytes = 256 << 20
	// maxSpareRequests is how many requests can be waiting. Any more are dropped.
	maxSpareRequests = 16
)

// spareRequest asks for a copy of a tree that a new job has just started to use.
type spareRequest struct {
	original *tree
	uploader string
	archive  string // path of the tree's archive
	due      time.Time
}

// requestSpare has Run add a spare for a tree, if it still needs one after spareDelay.
func (s *Store) requestSpare(original *tree, uploader, archive string) {
	select {
	case s.spareRequests <- spareRequest{original, uploader, archive, time.Now().Add(spareDelay)}:
	default:
	}
}

// addSpares serves requests, one at a time, until ctx is done.
func (s *Store) addSpares(ctx context.Context) {
	for {
		var r spareRequest
		select {
		case r = <-s.spareRequests:
		case <-ctx.Done():
			return
		}

		if !retry.Sleep(ctx, time.Until(r.due), nil) {
			return
		}
		if !s.needsSpare(r) || !s.fitsSpare(r.original) {
			continue
		}
		if err := s.addSpare(ctx, r); err != nil {
			s.cfg.Log.Debug("failed to unpack a spare copy of uploaded files", "error", err)
		}
	}
}

// needsSpare reports whether the tree is in use, and its uploader has no idle one with most of the same files.
func (s *Store) needsSpare(r spareRequest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	inUse := false
	for it := range s.items {
		if !it.ready || it.uploader != r.uploader {
			continue
		}

		idle := s.isIdle(it)
		if idle && it.tree.hasMostOf(r.original) {
			return false
		}
		if !idle && it.tree == r.original {
			inUse = true
		}
	}
	return inUse
}

// hasMostOf reports whether the tree has at least half of another one's segments.
func (t *tree) hasMostOf(other *tree) bool {
	shared := 0
	for sum := range other.segments {
		if t.segments[sum] != nil {
			shared++
		}
	}
	return 2*shared >= len(other.segments)
}

// fitsSpare reports whether the store has space for a copy of a tree, without evicting anything.
func (s *Store) fitsSpare(t *tree) bool {
	withinLimit := s.size()+max(t.bytes, minItemBytes) <= s.maxBytes
	return t.bytes <= maxSpareBytes && withinLimit && s.hasDiskSpace(t.bytes)
}

// addSpare unpacks the archive into a new, idle item.
func (s *Store) addSpare(ctx context.Context, r spareRequest) error {
	file, err := os.Open(r.archive)
	if err != nil {
		return err
	}
	defer file.Close()

	a, err := scan(file)
	if err != nil {
		return err
	}

	// The item isn't listed until it's complete, because it has no users and could be evicted at any moment.
	it := &item{dir: filepath.Join(s.cfg.Dir, rand.Text()), bytes: r.original.bytes}
	if err := os.Mkdir(it.dir, 0o700); err != nil {
		return err
	}

	// Without a modification time, the spare never counts as its uploader's latest tree.
	unused := stamp{owner: r.original.stamp.owner}
	reserve := func(bytes int64) error {
		if bytes > it.bytes {
			return ErrNoRoom
		}
		return nil
	}
	t, err := unpack(ctx, it.content(), nil, a, unused, reserve)
	if err != nil {
		return errors.Join(err, s.remove(it))
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	it.contents = contents{tree: t, uploader: r.uploader}
	it.ready = true
	it.lastUse = time.Now()
	s.items[it] = true
	return nil
}
