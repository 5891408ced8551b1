package containerd

import (
	"context"
	"fmt"

	"berth/internal/secretscan"
	"berth/runtime"
	"berth/runtime/containerd/layerdiff"
)

// FindSecretsInImage implements runtime.Saver.
func (r *Runtime) FindSecretsInImage(ctx context.Context, reference, digest string, search secretscan.Search) ([]secretscan.Finding, error) {
	image, _, err := r.findImage(ctx, reference, digest)
	if err != nil {
		return nil, err
	}
	return r.SearchImage(ctx, image, search)
}

// FindSecretsOnDisk implements runtime.Saver.
func (r *Runtime) FindSecretsOnDisk(ctx context.Context, container string, search secretscan.Search) ([]secretscan.Finding, error) {
	record, err := r.client.ContainerService().Get(ctx, container)
	if err != nil {
		return nil, r.client.WrapError(err, "container %s", container)
	}
	disk := record.Labels[diskLabel]
	if disk == "" {
		return nil, fmt.Errorf("%w: container %s has no volume", runtime.ErrInvalid, container)
	}
	return layerdiff.FindSecrets(ctx, r.cfg.Helper, disk, search)
}
