package runtime

import (
	"context"
	"io"

	"berth/internal/chunks"
)

// Volumes manages fixed-size persistent directories on this host. Each volume is a separate filesystem, so it can't
// exceed its size. Volumes outlive the process that created them.
//
// Send and Receive copy a volume to another host as a stream of chunks. The receiving host's volume is incomplete until
// Receive succeeds.
//
// All methods are safe for concurrent use, and calls for the same volume run one at a time. Package runtime/volume
// implements this interface.
type Volumes interface {
	// Mount creates and mounts the volume as needed, and returns the mounted directory, which only root can access. It
	// checks a marker file to verify that the mounted filesystem really is this volume. A larger size grows an existing
	// volume, and a smaller one is ignored. While the volume is mounted, its full size is reserved on the host's disk,
	// if the host's filesystem supports that.
	//
	// Errors:
	//   - ErrNoSpace: the disk is too small
	//   - ErrInvalid: the ID or size is invalid
	//   - ErrCorrupt: the volume can't be mounted or is a different volume, or DiskData or another file that berth uses
	//     has been replaced by something like a symlink
	Mount(ctx context.Context, spec VolumeSpec) (path string, err error)

	// Sync makes all writes to a volume durable. It does nothing if the volume isn't mounted.
	Sync(ctx context.Context, id string) error

	// RemountReadOnly makes all writes durable and returns unused blocks to the disk, like Unmount, but leaves the
	// volume mounted read-only, so that its files stay in the page cache. The next Mount makes it writable again. It
	// does nothing if the volume isn't mounted, and may return ErrInUse if a file is open for writing.
	RemountReadOnly(ctx context.Context, id string) error

	// Unmount returns unused blocks to the disk and unmounts the volume. It's idempotent. Processes that are still
	// using the volume's files can keep running, and the next Mount returns the same filesystem. Such a volume keeps
	// its unused blocks until FreeReleased.
	Unmount(ctx context.Context, id string) error

	// FreeReleased returns to the disk the unused blocks of volumes that were still in use when they were unmounted,
	// and no longer are. It returns the IDs of those volumes, even along with an error. Call it periodically.
	FreeReleased(ctx context.Context) (freed []string, err error)

	// Remove unmounts the volume and deletes all its data. It's idempotent. If a process is still using the volume's
	// files, Remove deletes nothing and returns ErrInUse.
	Remove(ctx context.Context, id string) error

	// Inspect returns one volume, or ErrNotFound.
	Inspect(ctx context.Context, id string) (Volume, error)

	// ListMounted returns the mounted volumes, ordered by ID.
	ListMounted(ctx context.Context) ([]Volume, error)

	// List returns all volumes on this host, ordered by ID. The result includes the volumes of completed jobs, so List
	// is too slow to call every time a container starts.
	List(ctx context.Context) ([]Volume, error)

	// Send writes a point-in-time snapshot of the volume to stream, as the changes from the chunks listed in base. If
	// the volume is mounted, Send needs pause to freeze the processes that write to it.
	//
	// Send never blocks other calls. Instead, it fails with ErrInUse if Mount, Unmount, Remove or another Send is
	// called for the volume. It also returns ErrInUse if the volume is mounted and pause is nil, and ErrNotFound if the
	// volume doesn't exist.
	Send(ctx context.Context, id string, base *chunks.List, stream io.Writer, pause Pause) error

	// ListReceived writes an encoded list of the chunks that Receive has stored so far for an incomplete volume.
	ListReceived(ctx context.Context, id string, list io.Writer) error

	// Receive applies an untrusted stream from Send to an incomplete volume. The stream can have at most spec.SizeMiB
	// chunks. Receive calls progress with the amount of data stored. On success, the volume is durable and unmounted.
	// Until then, List omits the volume, but Remove can delete it. If the complete volume already exists, Receive reads
	// nothing.
	//
	// It can return ErrNoSpace, chunks.ErrInvalid, or ErrCorrupt if the filesystem is damaged or isn't a berth volume.
	Receive(ctx context.Context, spec VolumeSpec, stream io.Reader, progress func(mib int64)) error

	// RemoveIncomplete deletes the incomplete volumes for which isWanted returns false.
	RemoveIncomplete(ctx context.Context, isWanted func(id string) bool) error
}

// Pause freezes the processes that write to a volume, until resume is called.
type Pause func(ctx context.Context) (resume func(), err error)

// VolumeSpec describes a volume to mount.
type VolumeSpec struct {
	ID      string // up to 64 letters, digits and dashes
	SizeMiB int64  // at least 8
	// IsUnreserved mounts an existing volume without reserving space for it, for callers that only read or delete
	// files. A later Mount can still reserve the space.
	IsUnreserved bool
}

// Volume describes an existing volume.
type Volume struct {
	ID       string
	SizeMiB  int64
	Mounted  bool
	ReadOnly bool   // set after RemountReadOnly, and by some kernels after a filesystem error
	Path     string // where the volume is or would be mounted
	DiskMiB  int64  // space that the volume occupies on the host's disk
}

// User is a numeric user and group ID on this host.
type User struct {
	UID, GID uint32
}
