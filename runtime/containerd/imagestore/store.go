// Package imagestore pulls, imports and removes local images, and limits their disk usage.
package imagestore

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/keylock"
	"berth/runtime/containerd/connection"
	"berth/runtime/containerd/registry"
)

// Snapshotter is the containerd snapshotter for all images and containers.
const Snapshotter = "overlayfs"

const snapshotterPlugin = "type==io.containerd.snapshotter.v1,id==" + Snapshotter // a containerd filter

// Config configures a Store.
type Config struct {
	Client    *connection.Client
	Namespace string // containerd namespace
	Policy    Policy
	Repaired  func() // is called after a layer's files were replaced
	Log       *slog.Logger
}

// Policy says where images come from, and how much space they get.
type Policy struct {
	Registries *registry.Client
	// MaxImport limits the bytes of an imported archive, of the compressed layers of a pulled image, and of the unpacked
	// layers of an image; 0: 64 GiB.
	MaxImport int64
	// MaxWorkspaceBytes limits the bytes of all images of one workspace, stored and unpacked; 0: such images can't be
	// imported.
	MaxWorkspaceBytes int64
	// MaxMemberBytes is the same for the images that one member of a workspace has imported; 0: only MaxWorkspaceBytes
	// applies.
	MaxMemberBytes int64
}

// Store implements the methods of runtime.Runtime for images. The images themselves are stored in containerd.
type Store struct {
	// Only tests change these values.
	Statfs                func(path string, stat *unix.Statfs_t) error
	UnpackTimeout         time.Duration
	MaxAllWorkspaceImages int // of all workspaces together

	cfg    Config
	client *connection.Client
	policy atomic.Pointer[Policy]

	removal sync.RWMutex // see KeepImages; locked for writing while an image is removed
	namesMu sync.Mutex   // locked while an image gets its name

	importSlot     chan struct{} // semaphore: only one import or call of unpackWithLimits unpacks at a time
	workspaceSlots chan struct{} // semaphore: at most maxWorkspaceImports imports for workspaces at a time
	importLocks    keylock.Locks // by oci.Scope.String
	pullLocks      keylock.Locks // by complete reference
	layerLocks     keylock.Locks // by snapshot; held while its files are checked or replaced
	pullMeters     sync.Map      // complete reference → *progressMeter of the pull that holds the lock
	unfinished     sync.Map      // set of *unfinishedImage
}

// New returns a Store.
func New(cfg Config) *Store {
	s := &Store{
		Statfs:                unix.Statfs,
		UnpackTimeout:         unpackTimeout,
		MaxAllWorkspaceImages: maxAllWorkspaceImages,
		cfg:                   cfg,
		client:                cfg.Client,
		importSlot:            make(chan struct{}, 1),
		workspaceSlots:        make(chan struct{}, maxWorkspaceImports),
	}
	s.SetImagePolicy(cfg.Policy)
	return s
}

// SetImagePolicy replaces the policy. A pull that has begun keeps its registries.
func (s *Store) SetImagePolicy(p Policy) {
	p.MaxImport = cmp.Or(p.MaxImport, defaultMaxImport)
	s.policy.Store(&p)
}

// KeepImages delays the removal of images until release is called. So no container is created from an image that is being
// removed.
func (s *Store) KeepImages() (release func()) {
	s.removal.RLock()
	return s.removal.RUnlock
}

// acquireSlot waits for a free slot and takes the slot until leave is called.
func acquireSlot(ctx context.Context, slots chan struct{}) (leave func(), err error) {
	select {
	case slots <- struct{}{}:
		return func() { <-slots }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for another import to finish: %w", context.Cause(ctx))
	}
}
