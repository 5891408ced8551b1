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
func (a *Agent) FindSecrets(ctx context.Context, request model.SecretSearch) (found []secretscan.Finding, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, secretscan.MaxTime, errSearchTooLong)
	defer cancel()

	if request.Disk == "" {
		found, err = a.cfg.Runtime.FindSecretsInImage(ctx, request.Image, request.Digest, request.Search)
	} else {
		// Use cancels the search if the helper container that has the disk mounted is stopped.
		err = a.files.Use(ctx, request.Disk, func(ctx context.Context) error {
			found, err = a.cfg.Runtime.FindSecretsOnDisk(ctx, request.Disk, request.Search)
			return err
		})

		// The container's root filesystem may still show the deleted files. Closing it also tells the cluster that the
		// volume has changed since its last backup.
		if logins := request.Search.Logins; logins != nil && logins.Delete {
			a.files.Close(request.Disk, model.Errorf(model.CodeConflict, "the files are being transferred"))
		}
	}

	if err != nil {
		return nil, model.Errorf(model.CodeConflict, "node %s: %v", a.cfg.Facts.Name, err)
	}
	return found, nil
}
