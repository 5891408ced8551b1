// Package images pulls, checks, lists and removes a node's images, and reports them to the cluster.
package images

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"berth/agent/healthcheck"
	"berth/agent/reports"
	"berth/internal/keylock"
	"berth/model"
	"berth/model/oci"
	"berth/runtime"
)

// ErrMissing reports that no local image has the digest.
var ErrMissing = errors.New("image isn't on this node")

// Config configures a Store. All fields are required.
type Config struct {
	Node    string // name of this node, for messages
	Runtime runtime.Runtime
	Peers   Peers
	Reports *reports.Queue
	// Unavailable returns the API error for a runtime that didn't answer.
	Unavailable func(err error) error
	Pulled      func() // is called after each pull
}

// Peers are the other nodes of the cluster.
type Peers interface {
	// ReadBlob returns a part of a blob of an image that this node needs. The error is CodeNotFound if no other node can
	// send the blob.
	ReadBlob(ctx context.Context, request model.BlobRequest) (oci.BlobPart, error)
}

// Store has the images of one host. All methods are safe for concurrent use.
type Store struct {
	cfg   Config
	slots sync.Map // oci.Scope (a user in a workspace) → *semaphore.Weighted with maxMemberPulls slots

	checked    sync.Map      // set of digests; see IsChecked
	checkLocks keylock.Locks // by digest
	scrubs     chan string   // digests

	listMu sync.Mutex // held while the images are read and reported; locked before mu

	mu     sync.Mutex
	images []runtime.Image             // the latest list; nil: unknown
	pulls  map[string]oci.PullProgress // by run
}

// New returns a Store.
func New(cfg Config) *Store {
	return &Store{cfg: cfg, pulls: map[string]oci.PullProgress{}, scrubs: make(chan string, maxImages)}
}

// Reset forgets the images and the pulls, so that the next list is reported to the cluster.
func (s *Store) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.images = nil
	s.pulls = map[string]oci.PullProgress{}
}

// Forget makes the next Find read the images again.
func (s *Store) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.images = nil
}

// Find returns the local reference of the image with the digest, preferably the given reference, or ErrMissing. Only
// the digest decides, because the reference may name another image on this host. Images of other workspaces are
// ignored. owner is the workspace and the user of the instance that needs the image.
func (s *Store) Find(ctx context.Context, owner oci.Scope, reference, digest string) (string, error) {
	if found, ok := matchImage(s.known(), owner, reference, digest); ok {
		return found, nil
	}
	images, err := s.Refresh(ctx)
	if err != nil {
		return "", err
	}
	if found, ok := matchImage(images, owner, reference, digest); ok {
		return found, nil
	}
	return "", ErrMissing
}

// matchImage returns the image with the digest. If no image has the exact reference, matchImage prefers the image that
// is least likely to be deleted: first a cluster-wide image, then an image of the owner, then an image of another
// member of the workspace.
func matchImage(images []runtime.Image, owner oci.Scope, reference, digest string) (found string, ok bool) {
	best := 0
	for _, image := range images {
		rank := 1
		workspace := oci.WorkspaceOf(image.Reference)
		switch {
		case image.Digest != digest || workspace != "" && workspace != owner.Workspace:
			continue
		case image.Reference == reference:
			return reference, true
		case workspace == "":
			rank = 3
		case owner.Has(image.Reference):
			rank = 2
		}

		if rank >= best {
			found = image.Reference
			ok = true
			best = rank
		}
	}
	return found, ok
}

func (s *Store) known() []runtime.Image {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.images
}

// Refresh lists the local images and reports them if they have changed.
func (s *Store) Refresh(ctx context.Context) ([]runtime.Image, error) {
	s.listMu.Lock() // reports keep the order of the lists
	defer s.listMu.Unlock()

	listed, err := s.cfg.Runtime.Images(ctx)
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}

	// Leave out berth's internal images: the image of the GPU test, and the empty image.
	images := slices.DeleteFunc(append([]runtime.Image{}, listed...), func(i runtime.Image) bool {
		return i.Reference == healthcheck.Image || i.Reference == emptyImage
	})

	slices.SortFunc(images, func(x, y runtime.Image) int { return strings.Compare(x.Reference, y.Reference) })
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.images == nil || !slices.Equal(s.images, images) {
		reported := nodeImages(images)
		s.cfg.Reports.Add(model.Report{Images: &reported})
	}

	s.images = images
	return images, nil
}

func nodeImages(images []runtime.Image) []model.NodeImage {
	list := make([]model.NodeImage, len(images))
	for i, image := range images {
		list[i] = model.NodeImage{
			Reference: image.Reference,
			Digest:    image.Digest,
			Size:      image.Size,
			Pulled:    !image.Pulled.IsZero(),
		}
	}
	return list
}
