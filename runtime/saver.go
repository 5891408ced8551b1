package runtime

import (
	"context"

	"berth/internal/secretscan"
)

// Saver makes images for the members of workspaces. It is part of Runtime. The images have the limits of imports, and
// replace earlier images as imports do. After an error no image has changed.
type Saver interface {
	// Save stores the root file system of a running container as an image, with the configuration of the container's
	// image. The image lacks mounts, /tmp, well-known files with logins, and the files that berth has added. The container
	// isn't paused. The image doesn't depend on the container's image afterwards.
	//
	// Errors:
	// - ErrNotFound: the container or spec.Base doesn't exist
	// - ErrNotRunning: the container has ended before its files were read
	// - ErrInvalid: the container has no disk or another image, or its files can't be read
	// - ErrNoSpace: the disk would be full, or a limit for images is reached
	Save(ctx context.Context, spec SaveSpec) (Saved, error)
	// PublishImage gives the image of a member a second name, which has the scope of the workspace. The image still counts
	// for the limits of the member. If the name has the scope of another member, it counts for that member instead.
	// needed is as for Import. Errors: ErrNotFound, ErrNoSpace.
	PublishImage(ctx context.Context, reference, name string, needed ...string) (Image, error)
	// FindSecretsInImage searches the configuration and all layers of an image. It also finds what the saves that made the
	// image have found. Errors: ErrNotFound.
	FindSecretsInImage(ctx context.Context, reference, digest string, search secretscan.Search) ([]secretscan.Finding, error)
	// FindSecretsOnDisk searches all files on the disk of a container. The findings have the paths on the disk.
	FindSecretsOnDisk(ctx context.Context, container string, search secretscan.Search) ([]secretscan.Finding, error)
}

// SaveSpec describes an image to save.
type SaveSpec struct {
	Container string            // id
	Base      string            // reference of the container's image on this host
	Source    ImageSource       // of Base, for layers that this host has discarded
	Name      string            // of the new image, with the scope of a member
	Needed    []string          // as for Import
	Search    secretscan.Search // the image records the findings
	Env       []string          // NAME=VALUE; overrides the variables of Base
}

// Saved is a saved image, and what its user may miss in it. The lists may be incomplete.
type Saved struct {
	Image
	Logins   []string             // files and directories with logins that were left out
	Packages []string             // directories with installed packages, relative to DiskData
	Secrets  []secretscan.Finding // of this save and of earlier ones
}
