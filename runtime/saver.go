package runtime

import (
	"context"

	"berth/internal/secretscan"
	"berth/model/oci"
)

// Saver creates images for the members of a workspace, which is a team's space. It is part of Runtime. An image's name
// is scoped to either one member or the whole workspace (see oci.Scope).
//
// Saved images are subject to the same limits as imported ones, and replace earlier images in the same way. A call that
// fails doesn't change any image.
type Saver interface {
	// Save stores a running container's root filesystem as an image, reusing the configuration of the container's
	// image. It leaves out mounts, /tmp, well-known credential files, and files that berth added. The container isn't
	// paused. Once saved, the new image doesn't depend on the container's image.
	//
	// Errors:
	//   - ErrNotFound: the container or spec.Base doesn't exist
	//   - ErrNotRunning: the container exited before its files were read
	//   - ErrInvalid: the container has no disk or uses a different image, or its files can't be read
	//   - ErrNoSpace: the image would fill the disk or exceed an image limit
	Save(ctx context.Context, spec SaveSpec) (Saved, error)

	// SpaceForSave returns the space that Save would have once the request's evictable images are removed. It changes
	// nothing. It returns ErrNoSpace if even an empty image couldn't be saved.
	SpaceForSave(ctx context.Context, request oci.SpaceRequest) (oci.Space, error)

	// PublishImage shares a member's image by giving it a second name. If the new name is scoped to the workspace, the
	// image still counts toward the member's limits. If it's scoped to another member, the image counts toward that
	// member's limits instead. The needed argument is the same as in Runtime.Import. PublishImage can return
	// ErrNotFound or ErrNoSpace.
	PublishImage(ctx context.Context, reference, name string, needed ...string) (Image, error)

	// FindSecretsInImage searches an image's configuration and all its layers. The results include any secrets that
	// were found when the image was saved. It returns ErrNotFound if the image doesn't exist.
	FindSecretsInImage(
		ctx context.Context, reference, digest string, search secretscan.Search,
	) ([]secretscan.Finding, error)

	// FindSecretsOnDisk searches all files on a container's disk. The findings name files by their paths on the disk.
	FindSecretsOnDisk(ctx context.Context, container string, search secretscan.Search) ([]secretscan.Finding, error)
}

// SaveSpec describes an image to save.
type SaveSpec struct {
	// Container is the ID of the container to save.
	Container string
	// Base is the local reference of the container's image.
	Base string
	// Source says where to fetch any of Base's layers that this host has discarded.
	Source ImageSource
	// Name is the new image's name, which is scoped to a member.
	Name string
	// Needed lists the digests of the images that the caller still has a use for. It only affects the owner's storage
	// limit: an image that has been replaced by a newer version counts toward that limit only if it's listed here.
	Needed []string
	// Search describes the secrets to look for. The findings are recorded in the image.
	Search secretscan.Search
	// Env holds NAME=VALUE pairs that override Base's environment.
	Env []string
	// ReplacesSetupEnv drops the variables that Base got from its setup.
	ReplacesSetupEnv bool
	// Progress, if not nil, is called with the uncompressed size of what has been saved so far.
	Progress func(bytes int64)
}

// Saved describes a saved image, including files that the user might expect it to contain but that were left out. The
// lists may be incomplete.
type Saved struct {
	Image
	Logins   []string             // credential files and directories that were left out
	Packages []string             // directories of installed packages that were left out, relative to DiskData
	Secrets  []secretscan.Finding // found by this save or earlier ones
}
