package runtime

import (
	"context"

	"berth/internal/message"
	"berth/model/oci"
)

// Puller pulls images from registries. It is part of Runtime.
type Puller interface {
	// Resolve asks the registry for a reference's current digest, without pulling the image. If the reference already
	// includes a digest, Resolve checks that the image exists. It returns the same errors as Pull.
	Resolve(ctx context.Context, source ImageSource) (digest string, err error)

	// Pull downloads and unpacks an image. It stores the image under source.Reference, or under its digest if an
	// imported image already uses that reference. If a later pull or import takes over the reference, the pulled image
	// remains available under its digest (oci.DigestName).
	//
	// If Pull fails, it keeps the downloaded layers for a while so that a retry can reuse them, unless the error is
	// ErrInvalid, ErrPlatform or ErrNoSpace. If progress isn't nil, it's called repeatedly, at least once at the end,
	// and never concurrently.
	//
	// Errors:
	//   - ErrDenied: the registry rejected the credentials or denied access to the image
	//   - ErrRegistry: the registry can't be reached or doesn't speak the protocol
	//   - ErrNotFound: the registry doesn't have the image
	//   - ErrPlatform: the image has no variant for this host's architecture
	//   - ErrInvalid: the content doesn't match its digest or is too large
	//   - ErrNoSpace: the image would fill the disk
	Pull(ctx context.Context, source ImageSource, progress func(oci.PullProgress)) (Image, error)

	// ReadBlob returns part of a local image's blob, starting at offset. It returns ErrNotFound if the image isn't on
	// this host or doesn't contain the blob.
	ReadBlob(ctx context.Context, blob oci.Blob, offset int64) (oci.BlobPart, error)

	// CheckImage looks for damage in a local image, and repairs it from this host's compressed layers. It returns
	// ErrNotFound if those layers aren't enough, in which case pulling or importing the image completes the repair.
	CheckImage(ctx context.Context, reference string, depth CheckDepth) error

	// ImageDisk returns the usage of the fullest disk that stores images.
	ImageDisk(ctx context.Context) (DiskUse, error)

	// ImageUser returns the user that an image's processes run as, according to the image's files. If digest isn't
	// empty, the image must have that digest. ImageUser returns ErrNotFound if the image isn't on this host.
	ImageUser(ctx context.Context, reference, digest string) (User, error)

	// DiscardLayers deletes the compressed layers of pulled images and keeps the unpacked files. ReadBlob can no longer
	// serve those layers, and a pull fetches them again if the unpacked files are lost. Imported images keep their
	// layers, because they may not exist in any registry.
	DiscardLayers(ctx context.Context) error

	// RemoveUnfinishedPulls deletes the layers that failed pulls kept for a retry.
	RemoveUnfinishedPulls(ctx context.Context) error
}

// CheckDepth says how much of an image CheckImage reads.
type CheckDepth int

const (
	// CheckQuick finds missing, truncated and overwritten files, and damaged manifests and configs.
	CheckQuick CheckDepth = iota
	// CheckFull also reads every file and compressed layer. It can skip the layers that this process has written or
	// read in the last day, for any image.
	CheckFull
)

// PullError explains in one line why an image couldn't be pulled, and what to do about it.
type PullError struct {
	Kind   error  // one of the errors that Pull documents
	Reason string // such as "registry ghcr.io has no such image or tag"
	Advice string // a sentence without the final period, such as "Check the name"
}

func (e *PullError) Error() string { return e.Parts().Message }

// Parts lets [message.Of] separate the advice from the cause.
func (e *PullError) Parts() message.Text { return message.Plain(e.Reason).Advise("%s", e.Advice) }

func (e *PullError) Unwrap() error { return e.Kind }

// ImageSource describes an image in a registry.
type ImageSource struct {
	// Reference is a name such as "ghcr.io/lab/train:1", or "busybox" for docker.io/library/busybox:latest.
	Reference string
	// Digest, if set, selects the image to pull, and the tag is ignored.
	Digest string
	// Scope says which workspace or member the image's name belongs to, when the pull copies an imported image from
	// another node. The zero value means the whole cluster.
	Scope oci.Scope
	// Username and Password are the registry credentials. If they're empty, the pull is anonymous.
	Username string
	Password string
	// StaysUntilUsed marks an image that's being pulled in advance, and shouldn't be removed before its first use.
	StaysUntilUsed bool
	// Peers reads the image's blobs from other nodes in the cluster, where the image is identified by Digest. A pull
	// tries Peers before the registry. If Peers is nil, the pull only uses the registry.
	Peers BlobReader
}

// BlobReader reads part of a blob from another node, starting at offset, or returns ErrNotFound. If source is 0, any
// node may answer. A source from 1 to oci.MaxBlobSources selects one of the nodes that have the image.
type BlobReader func(ctx context.Context, digest string, offset int64, source int) (oci.BlobPart, error)

// DiskUse is the usage of a filesystem, in bytes. Total excludes the blocks that are reserved for root.
type DiskUse struct {
	Used, Total int64
}
