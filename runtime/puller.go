package runtime

import (
	"context"

	"berth/internal/message"
	"berth/model/oci"
)

// Puller pulls images from registries. It is part of Runtime.
type Puller interface {
	// Resolve asks the registry for the current digest of a reference, without pulling the
	// image. For a reference with a digest, Resolve checks that the image exists. The errors
	// are those of Pull.
	Resolve(ctx context.Context, source ImageSource) (digest string, err error)
	// Pull downloads and unpacks an image and stores it under source.Reference, or under its digest if
	// another image was imported under this reference. A pulled image that loses its reference, to a pull or to an import,
	// stays under its digest (oci.DigestName). After an error, the downloaded layers are kept for
	// some time for the next attempt, except after ErrInvalid, ErrPlatform and ErrNoSpace. progress may be
	// nil; it is called repeatedly, at least once at the end, and never concurrently.
	//
	// Errors:
	// - ErrDenied: the registry refuses the credentials or the access to the image
	// - ErrRegistry: the registry can't be reached or doesn't speak the protocol
	// - ErrNotFound: the registry doesn't have the image
	// - ErrPlatform: the image has no variant for the architecture of this host
	// - ErrInvalid: the content doesn't match its digest or is too large
	// - ErrNoSpace: the disk would be full
	Pull(ctx context.Context, source ImageSource, progress func(oci.PullProgress)) (Image, error)
	// ReadBlob returns a part of a blob of a local image, from an offset on. The error is ErrNotFound if the image
	// isn't on this host, or doesn't have the blob.
	ReadBlob(ctx context.Context, blob oci.Blob, offset int64) (oci.BlobPart, error)
	// CheckImage looks for damage in a local image, and repairs it from this host's compressed layers. The error is
	// ErrNotFound if that isn't enough. A Pull or an Import of the image then completes the repair.
	CheckImage(ctx context.Context, reference string, depth CheckDepth) error
	// ImageDisk returns the usage of the fullest disk that stores images.
	ImageDisk(ctx context.Context) (DiskUse, error)
	// ImageUser returns the user as whom the processes of an image run, read from the files of
	// the image. If digest isn't empty, the image must have this digest. The error is ErrNotFound
	// if the image isn't on this host.
	ImageUser(ctx context.Context, reference, digest string) (User, error)
	// DiscardLayers deletes the compressed layers of pulled images and keeps the unpacked files. ReadBlob then doesn't
	// find the layers, and a pull fetches them again if the unpacked files are lost. Imported images keep their layers,
	// because perhaps no registry has them.
	DiscardLayers(ctx context.Context) error
	// RemoveUnfinishedPulls deletes the layers that failed pulls have left for the next attempt.
	RemoveUnfinishedPulls(ctx context.Context) error
}

// CheckDepth says how much of an image CheckImage reads.
type CheckDepth int

const (
	// CheckQuick finds missing, truncated and overwritten files, and damaged manifests and configs.
	CheckQuick CheckDepth = iota
	// CheckFull also reads every file and compressed layer.
	CheckFull
)

// PullError says in one line why a registry doesn't give an image, and what to do.
type PullError struct {
	Kind   error  // one of the errors of Pull
	Reason string // such as "registry ghcr.io has no such image or tag"
	Advice string // a sentence without the final period, such as "Check the name"
}

func (e *PullError) Error() string { return e.Parts().Message }

// Parts lets [message.Of] separate the advice from the cause.
func (e *PullError) Parts() message.Text { return message.Plain(e.Reason).Advise("%s", e.Advice) }

func (e *PullError) Unwrap() error { return e.Kind }

// ImageSource describes an image in a registry.
type ImageSource struct {
	Reference string    // such as "ghcr.io/lab/train:1" or "busybox" (docker.io/library/busybox:latest)
	Digest    string    // if set, the image with this digest is pulled and the tag is ignored
	Scope     oci.Scope // scope of the imported image that the pull copies from another host; zero: the whole cluster
	Username  string    // login for the registry; empty means anonymous
	Password  string
	// StaysUntilUsed marks an image that is pulled in advance, and that shouldn't be removed before its first use.
	StaysUntilUsed bool
	// Peers reads the blobs of the image with Digest from other hosts of the cluster. A pull asks the other hosts
	// before the registry. nil: the pull asks only the registry.
	Peers BlobReader
}

// BlobReader returns a part of a blob, from an offset on, or ErrNotFound. With source 0, any host may answer. A source
// from 1 to oci.MaxBlobSources selects one of the hosts that have the image.
type BlobReader func(ctx context.Context, digest string, offset int64, source int) (oci.BlobPart, error)

// DiskUse is the usage of a file system in bytes. Total doesn't include the blocks that are reserved for root.
type DiskUse struct {
	Used, Total int64
}
