package native

import (
	"context"
	"slices"
	"strings"

	"berth/api"
	"berth/internal/secretscan"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// deleteLogins deletes the personal files on volumes that are about to be transferred, and names them in the response.
// The backups that have those files stay with the previous owner. subject names the volumes in errors.
func deleteLogins(ctx context.Context, v *api.View, subject string, volumes []*model.Volume) error {
	var deleted []string
	for _, volume := range volumes {
		before := v.Service.Cluster.View().Volume(volume.ID)
		if before == nil {
			continue
		}

		found, err := searchVolume(ctx, v, volume, secretscan.Search{}, secretscan.Logins{Delete: true})
		files := personalFiles(found)
		deleted = append(deleted, files...)
		if err == nil && state.LastBackup(v.Service.Cluster.View(), volume.ID) != nil {
			// Until the node has closed the volume, the state takes the last backup for current, and would hand it over.
			err = awaitClosed(ctx, v, before)
			if err == nil {
				err = refreshBackup(ctx, v, volume.ID)
			}
		}
		if err != nil {
			reason := model.ErrorOf(v.ShutdownError(err)).Message
			if len(deleted) > 0 {
				reason += " (already deleted: " + joinPaths(deleted) + ")"
			}
			return model.Errorf(model.CodeConflict, "can't transfer %s without its logins: %s", subject, reason)
		}
	}

	if len(deleted) > 0 {
		api.AddNotice(ctx, "deleted the previous owner's personal files: "+joinPaths(deleted))
	}
	return nil
}

// personalFiles returns the paths of the findings that are personal files.
func personalFiles(found []secretscan.Finding) (files []string) {
	for _, f := range found {
		if f.IsPersonal {
			files = append(files, f.File)
		}
	}
	return files
}

// joinPaths joins paths for a message. It names a path once, even if several tasks of a job have it.
func joinPaths(files []string) string {
	sorted := slices.Sorted(slices.Values(files))
	return words.Sanitize(strings.Join(slices.Compact(sorted), ", "))
}
