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
	"berth/internal/cudaversion"
	"berth/internal/keylock"
	"berth/model"
	"berth/model/oci"
	"berth/runtime"
)

// ErrMissing means that no local image has the requested digest.
var ErrMissing = errors.New("image isn't on this node")

// Config configures a Store. All fields are required.
type Config struct {
	Node    string // name of this node, for messages
	Runtime runtime.Runtime
	Peers   Peers
	Reports *reports.Queue
	// Unavailable converts an error from an unresponsive runtime to an API error.
	Unavailable func(err error) error
	// Pulled is called after each successful pull.
	Pulled func()
}

// Peers gives access to the images on the cluster's other nodes.
type Peers interface {
	// ReadBlob returns part of a blob from an image that this node needs. The error has CodeNotFound if no other node
	// can send the blob.
	ReadBlob(ctx context.Context, request model.BlobRequest) (oci.BlobPart, error)
}

// Store manages one node's images. It's safe for concurrent use.
type Store struct {
	cfg Config
	// slots limits concurrent pulls. It maps each workspace member's oci.Scope to a *semaphore.Weighted of size
	// maxMemberPulls.
	slots sync.Map

	checked    sync.Map      // the set of digests that don't need a Check
	checkLocks keylock.Locks // keyed by digest
	scrubs     chan string   // digests of the images waiting for a scrub (a full check in the background)

	// listMu is held while listing and reporting the images, so that the reports stay in order. It must be locked
	// before mu.
	listMu sync.Mutex

	mu     sync.Mutex
	images []runtime.Image             // the latest list, or nil if it isn't known
	pulls  map[string]oci.PullProgress // keyed by run ID, or by image name for a save
}

// New returns a Store.
func New(cfg Config) *Store {
	return &Store{cfg: cfg, pulls: map[string]oci.PullProgress{}, scrubs: make(chan string, maxImages)}
}

// Reset clears the cached list of images and the progress of all pulls. The next Refresh then reports the list to the
// cluster, even if it hasn't changed.
func (s *Store) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.images = nil
	s.pulls = map[string]oci.PullProgress{}
}

// Forget drops the cached list of images, so that the next Find asks the runtime.
func (s *Store) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.images = nil
}

// Find returns a local reference for the image with this digest, or ErrMissing. It prefers the given reference, but
// matches only by digest, because that reference may name a different image on this node. owner is the workspace and
// user of the instance that needs the image. Other workspaces' images are ignored.
func (s *Store) Find(ctx context.Context, owner oci.Scope, reference, digest string) (string, error) {
	if found, ok := matchImage(s.known(), owner, reference, digest); ok {
		return found, nil
	}

	// The cached list may be out of date.
	images, err := s.Refresh(ctx)
	if err != nil {
		return "", err
	}
	if found, ok := matchImage(images, owner, reference, digest); ok {
		return found, nil
	}
	return "", ErrMissing
}

// matchImage returns the reference of an image with this digest. If none has exactly the given reference, it picks the
// one that's least likely to be deleted.
func matchImage(images []runtime.Image, owner oci.Scope, reference, digest string) (found string, ok bool) {
	// An image belongs to the whole cluster, to a workspace, or to one workspace member. These ranks go from least to
	// most preferred.
	const (
		rankOtherMember = iota + 1
		rankOwner
		rankCluster
	)

	bestRank := 0
	for _, image := range images {
		workspace := oci.WorkspaceOf(image.Reference)
		visible := workspace == "" || workspace == owner.Workspace
		if image.Digest != digest || !visible {
			continue
		}
		if image.Reference == reference {
			return reference, true
		}

		rank := rankOtherMember
		switch {
		case workspace == "":
			rank = rankCluster
		case owner.Has(image.Reference):
			rank = rankOwner
		}

		if rank >= bestRank {
			found = image.Reference
			ok = true
			bestRank = rank
		}
	}
	return found, ok
}

// Requirement returns what the local image with this digest needs from a GPU and its driver. By the time it returns,
// the image is in a queued report.
func (s *Store) Requirement(ctx context.Context, digest string) (cudaversion.Requirement, error) {
	hasDigest := func(image runtime.Image) bool { return image.Digest == digest }

	images := s.known()
	if !slices.ContainsFunc(images, hasDigest) {
		var err error
		if images, err = s.Refresh(ctx); err != nil {
			return "", err
		}
	}

	i := slices.IndexFunc(images, hasDigest)
	if i < 0 {
		return "", ErrMissing
	}
	return images[i].Requires, nil
}

// known returns the cached list of images, or nil if there isn't one.
func (s *Store) known() []runtime.Image {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.images
}

// Refresh lists the local images and reports them if they have changed.
func (s *Store) Refresh(ctx context.Context) ([]runtime.Image, error) {
	s.listMu.Lock()
	defer s.listMu.Unlock()

	listed, err := s.cfg.Runtime.Images(ctx)
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}

	// Leave out berth's internal images. The copy is never nil, because a nil s.images means that the list is unknown.
	images := append([]runtime.Image{}, listed...)
	images = slices.DeleteFunc(images, func(i runtime.Image) bool {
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

// nodeImage converts an image to the form that's reported to the cluster.
func nodeImage(image runtime.Image) model.NodeImage {
	if !CanReport(image.Requires) {
		image.Requires = ""
	}
	return model.NodeImage{
		Reference: image.Reference,
		Digest:    image.Digest,
		Size:      image.Size,
		Pulled:    !image.Pulled.IsZero(),
		Requires:  image.Requires,
	}
}

// CanReport reports whether an image's GPU requirement is short enough to be reported to the cluster.
func CanReport(requirement cudaversion.Requirement) bool { return len(requirement) <= model.MaxName }

func nodeImages(images []runtime.Image) []model.NodeImage {
	list := make([]model.NodeImage, len(images))
	for i, image := range images {
		list[i] = nodeImage(image)
	}
	return list
}
