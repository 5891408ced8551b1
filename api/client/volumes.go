package client

import (
	"context"
	"net/http"
	"slices"
	"time"

	"berth/internal/retry"
	"berth/model"
)

// MoveVolume starts moving a volume to a node. If node is empty, the daemon chooses one.
// To cancel a move, pass the node that the volume is on.
func (c *Client) MoveVolume(ctx context.Context, ref, node string) (*model.Volume, error) {
	return c.Volumes.DoWith(ctx, ref, "move", model.MoveVolumeRequest{Node: node})
}

// VolumeBackups returns the backups of a volume, oldest first. If ref names an instance, it covers all that instance's
// volumes. The collection's Get method takes a backup ID, model.LatestBackup, or an RFC 3339 time, which selects the
// newest backup up to that time.
func (c *Client) VolumeBackups(ref string) Collection[model.Backup] {
	return collection[model.Backup](c, "volumes", ref, "backups")
}

// BackUpVolume starts a backup of a volume.
func (c *Client) BackUpVolume(ctx context.Context, ref string) (*model.Backup, error) {
	return c.VolumeBackups(ref).Create(ctx, nil)
}

// RestoreVolume makes an instance's next run start from the backup with the given ID, or from the latest backup if
// id is empty.
func (c *Client) RestoreVolume(ctx context.Context, instance, id string) (*model.Instance, error) {
	return c.Instances.DoWith(ctx, instance, "restore", model.RestoreVolumeRequest{Backup: id})
}

// ShowBackup starts restoring a backup into a temporary volume. Once WaitMoved has returned, pass the volume's ID
// to CopyFrom or Files to read it.
func (c *Client) ShowBackup(ctx context.Context, id string) (*model.Volume, error) {
	return requestObject[model.Volume](ctx, c, request{method: http.MethodPost, path: path("backups", id, "show")})
}

// WaitMoved waits until a volume has been moved or restored. progress, if not nil, is called with each intermediate
// state. The error has CodeConflict if the volume didn't arrive.
func (c *Client) WaitMoved(ctx context.Context, v *model.Volume, progress func(*model.Volume)) (*model.Volume, error) {
	if v.Incoming == nil { // no move or restore is in progress
		return v, nil
	}

	// The move is over when the volume has no move in progress, or has one that started at a different time.
	last, err := c.Volumes.poll(ctx, v.ID, progress, func(current *model.Volume) bool {
		return current.Incoming == nil || !current.Incoming.Since.Equal(v.Incoming.Since)
	})
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return nil, err
	}
	if err == nil && last.Node == v.Incoming.Node {
		return last, nil
	}

	// The volume didn't arrive. Look for the cause in the events, because a failed restore leaves no volume behind to
	// hold an error. If the events can't be read, use a generic message.
	why := "failed to move the volume for instance " + v.Name
	for e, err := range All(ctx, c.Events, ListOptions{Object: v.ID}) {
		if err == nil && e.Type == "volume.move_failed" {
			why = e.Message
		}
	}
	return nil, model.Errorf(model.CodeConflict, "%s", why)
}

// WaitForBackup waits until a backup is complete. The error has CodeConflict if the backup has failed.
func (c *Client) WaitForBackup(ctx context.Context, started *model.Backup) (*model.Backup, error) {
	// A backup is "open" while it's in progress.
	last, err := c.Backups.poll(ctx, started.ID, nil, func(b *model.Backup) bool { return b.Phase != model.BackupOpen })
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return nil, err
	}
	if err == nil && last.IsUsable() {
		return last, nil
	}

	// The backup is gone or unusable. If it failed, the cause is recorded on the volume.
	v, err := c.Volumes.Get(ctx, started.Subject.ID)
	if err != nil {
		return nil, err
	}

	why := "canceled, possibly because the volume was moved"
	if failure := v.BackupFailure; failure != nil && !failure.At.Before(started.CreatedAt) {
		why = failure.Message
	}
	return nil, model.Errorf(model.CodeConflict, "backup of volume %s failed: %s", v.Name, why)
}

// WaitVolumesMoved waits until a drain has moved all the volumes and backups that can leave a node.
// The returned node lists the volumes that are stuck there.
func (c *Client) WaitVolumesMoved(ctx context.Context, node string, progress func(*model.Node)) (*model.Node, error) {
	n, err := c.Nodes.poll(ctx, node, progress, func(n *model.Node) bool {
		if !n.DrainsVolumes {
			return true // the drain was canceled, which is reported below
		}
		moving := slices.ContainsFunc(n.Volumes, func(v model.NodeVolume) bool { return !v.IsStuck })
		return n.BackupsLeft == 0 && !moving
	})
	if err != nil {
		return nil, err
	}

	if !n.DrainsVolumes {
		return n, model.Errorf(model.CodeConflict,
			"drain of node %s was canceled, so its volumes won't be moved", n.Name)
	}
	return n, nil
}

// poll fetches an object repeatedly until isDone returns true. progress, if not nil, is called with each intermediate
// state. poll tolerates an outage of up to reconnectTime, such as a restart of the daemon.
func (c Collection[T]) poll(ctx context.Context, ref string, progress func(*T), isDone func(*T) bool) (*T, error) {
	lastResponse := time.Now()
	pause := 10 * time.Millisecond
	for {
		object, err := c.Get(ctx, ref)
		daemonMayBeRestarting := model.CodeOf(err) == model.CodeUnavailable && time.Since(lastResponse) < reconnectTime
		if err != nil && !daemonMayBeRestarting {
			return nil, err
		}
		if err == nil {
			if isDone(object) {
				return object, nil
			}
			lastResponse = time.Now()
			if progress != nil {
				progress(object)
			}
		}

		if !retry.Sleep(ctx, pause, nil) {
			return nil, ctx.Err()
		}
		// Back off gradually, but keep polling often enough to show progress.
		pause = min(pause*3/2, pullPollInterval)
	}
}

// Disks returns what fills each node's disk. ListOptions.Node selects one node.
func (c *Client) Disks() Collection[model.DiskUsage] { return collection[model.DiskUsage](c, "disks") }

// PreviewDeletion returns what a change to a workspace would delete. It changes nothing.
func (c *Client) PreviewDeletion(
	ctx context.Context, workspace string, r model.DeletionRequest,
) (*model.DeletionPreview, error) {
	return requestObject[model.DeletionPreview](ctx, c, request{
		method: http.MethodPost,
		path:   path("workspaces", workspace, "preview-deletion"),
		body:   r,
	})
}
