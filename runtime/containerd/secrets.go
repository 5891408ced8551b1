package containerd

import (
	"context"
	"fmt"

	"berth/internal/secretscan"
	"berth/runtime"
	"berth/runtime/containerd/layerdiff"
)

// FindSecretsInImage implements runtime.Saver.
func (r *Runtime) FindSecretsInImage(
	ctx context.Context, reference, digest string, search secretscan.Search,
) ([]secretscan.Finding, error) {
	image, _, err := r.findImage(ctx, reference, digest)
	if err != nil {
		return nil, err
	}
	return r.SearchImage(ctx, image, search)
}

// FindSecretsOnDisk implements runtime.Saver.
func (r *Runtime) FindSecretsOnDisk(
	ctx context.Context, container string, search secretscan.Search,
) ([]secretscan.Finding, error) {
	record, err := r.client.ContainerService().Get(ctx, container)
	if err != nil {
		return nil, r.client.WrapError(err, "container %s", container)
	}

	disk := record.Labels[diskLabel]
	if disk == "" {
		return nil, fmt.Errorf("%w: container %s has no volume", runtime.ErrInvalid, container)
	}

	code := record.Labels[codeLabel]
	if code == "" {
		return layerdiff.FindSecrets(ctx, r.cfg.Helper, disk, search)
	}

	// Search what the next owner would see: uploaded files count, unless they've been deleted or replaced. So skip the
	// data directory and the upload here, and search their merged view below.
	found, err := layerdiff.FindSecrets(ctx, r.cfg.Helper, disk, search, "/"+runtime.DiskData, "/"+runtime.DiskUpload)
	if err != nil {
		return nil, err
	}

	err = r.withDataDir(disk, code, func(dir string) error {
		inData, err := layerdiff.FindSecrets(ctx, r.cfg.Helper, dir, search)
		for _, finding := range inData {
			finding.File = "/" + runtime.DiskData + finding.File
			found = append(found, finding)
		}
		return err
	})
	return found, err
}
