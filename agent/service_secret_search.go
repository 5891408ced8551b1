package agent

import (
	"context"
	"errors"

	"berth/internal/secretscan"
	"berth/model"
)

var errSearchTooLong = errors.New("search timed out after 1h")

// FindSecrets implements model.NodeService. It searches the requested disk for secrets, or the requested image if the
// request names no disk.
func (a *Agent) FindSecrets(ctx context.Context, order model.SecretSearch) (found []secretscan.Finding, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, secretscan.MaxTime, errSearchTooLong)
	defer cancel()

	if order.Disk == "" {
		found, err = a.cfg.Runtime.FindSecretsInImage(ctx, order.Image, order.Digest, order.Search)
	} else {
		err = a.files.Use(ctx, order.Disk, func(ctx context.Context) error {
			found, err = a.cfg.Runtime.FindSecretsOnDisk(ctx, order.Disk, order.Search)
			return err
		})
	}

	if err != nil {
		return nil, model.Errorf(model.CodeConflict, "node %s: %v", a.cfg.Facts.Name, err)
	}
	return found, nil
}
