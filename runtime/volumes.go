package runtime

import (
	"context"
	"io"

	"berth/internal/chunks"
)

// Volumes manages persistent directories of a fixed size on this host. Each volume is a file
// system of its own and can't exceed its size. All methods are safe for concurrent use; calls
// for the same volume run one after another. Volumes stay when the process that created them
// ends. Package runtime/volume is the implementation.
type Volumes interface {
	// Mount creates the volume if it doesn't exist, mounts it if it isn't mounted, and returns
	// the mounted directory, which only root can reach. A marker file with the id proves that the
	// mounted file system is this volume. A larger size lets an existing volume grow; a smaller
	// size is ignored. While the volume is mounted, the host's disk has space for its full size,
	// if the file system of the host can reserve space.
	//
	// Errors: ErrNoSpace if the disk is too small, ErrInvalid for an invalid id or size,
	// ErrCorrupt if the volume can't be mounted, is another volume, or has a link or the like
	// in place of DiskData or of another file that berth uses.
	Mount(ctx context.Context, spec VolumeSpec) (path string, err error)
	// Sync makes all writes to a volume durable. It does nothing if the volume isn't mounted.
	Sync(ctx context.Context, id string) error
	// Unmount returns unused blocks to the disk and unmounts the volume. Unmount is idempotent.
	// Processes that still use files of the volume may continue; the next Mount gives the same file
	// system.
	Unmount(ctx context.Context, id string) error
	// Remove unmounts the volume and deletes all its data. Remove is idempotent. The error is
	// ErrInUse, and nothing is deleted, while a process still uses files of the volume.
	Remove(ctx context.Context, id string) error
	// Inspect returns one volume, or ErrNotFound.
	Inspect(ctx context.Context, id string) (Volume, error)
	// ListMounted returns the mounted volumes, ordered by id.
	ListMounted(ctx context.Context) ([]Volume, error)
	// List returns all volumes of this host, ordered by id. That includes those of completed jobs, so it's too slow to
	// call for each run.
	List(ctx context.Context) ([]Volume, error)

	// Send writes the stream that changes base into the volume at one moment. Send delays no other call: Mount, Unmount,
	// Remove and a newer Send end it with ErrInUse. If pause is nil, a mounted volume is ErrInUse too. A missing volume is
	// ErrNotFound.
	Send(ctx context.Context, id string, base *chunks.List, stream io.Writer, pause Pause) error
	// ListReceived writes the encoded list of what Receive has stored of an incomplete volume.
	ListReceived(ctx context.Context, id string, list io.Writer) error
	// Receive applies a stream of at most spec.SizeMiB chunks to an incomplete volume, which List omits and Remove deletes.
	// It trusts no part of the stream. After a success the volume is durable and unmounted. If the volume exists already,
	// Receive reads nothing. progress gets the amount of stored data.
	//
	// Errors: ErrNoSpace, chunks.ErrInvalid, and ErrCorrupt if the file system is damaged or isn't one of berth.
	Receive(ctx context.Context, spec VolumeSpec, stream io.Reader, progress func(mib int64)) error
	// RemoveIncomplete deletes the incomplete volumes that aren't wanted.
	RemoveIncomplete(ctx context.Context, isWanted func(id string) bool) error
}

// Pause freezes the processes that write to a volume, until resume is called.
type Pause func(ctx context.Context) (resume func(), err error)

// VolumeSpec describes a volume to mount.
type VolumeSpec struct {
	ID      string // letters, digits and '-', at most 64
	SizeMiB int64  // at least 8
	// IsUnreserved reserves no space for an existing volume, whose files are only read or deleted. A later Mount can reserve it.
	IsUnreserved bool
}

// Volume describes an existing volume.
type Volume struct {
	ID      string
	SizeMiB int64
	Mounted bool
	Path    string // directory at which the volume is or would be mounted
	DiskMiB int64  // space that the volume occupies on the host's disk
}

// User is a numeric user and group id on this host.
type User struct {
	UID, GID uint32
}
