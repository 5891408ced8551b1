package native

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

// BackupTarget identifies a volume backup in a request's path.
type BackupTarget struct {
	ID string `path:"id"`
}

// Find returns the backup. The caller must be allowed to change its volume.
func (t BackupTarget) Find(v *api.View) (*model.Backup, error) {
	backup, err := api.Find(v, func() *model.Backup { return visibleBackup(v, t.ID) })
	if err != nil {
		return nil, err
	}
	if backup == nil {
		return nil, model.Errorf(model.CodeNotFound, "backup %q not found", t.ID).
			Advise("To list backups: `berth volume backups NAME`")
	}
	return presentBackup(v, backup), v.CheckOwner(state.VolumeOfBackup(v, backup))
}

type backupInput struct {
	BackupTarget
	api.ReadOptions
}

type listBackupsInput struct {
	VolumeTarget
	api.Paging
}

type chooseBackupInput struct {
	VolumeTarget
	When string `path:"when" doc:"latest, a backup ID, or a time such as 2026-01-31T12:00:00Z"`
	api.ReadOptions
}

type restoreVolumeInput struct {
	InstanceTarget
	Body model.RestoreVolumeRequest
}

func registerBackups(r *api.Router) {
	api.AddObject(r, "POST /volumes/{id}/backups", "backup-volume",
		"Start a volume backup, unless one is in progress", backUpVolume, api.ReturnCreated)
	api.AddRoute(r, "GET /volumes/{id}/backups", "list-backups",
		"List backups for a volume or an instance, oldest first", listBackups)
	api.AddObject(r, "GET /volumes/{id}/backups/{when}", "choose-backup",
		"Get the newest usable backup as of a given time", chooseBackup)
	api.AddObject(r, "GET /backups/{id}", "get-backup", "Get a backup", getBackup)
	api.AddRoute(r, "DELETE /backups/{id}", "delete-backup", "Delete a backup", removeBackup)
	api.AddObject(r, "POST /backups/{id}/show", "show-backup",
		"Open a backup as a read-only volume for one day. Once the volume is ready, pass its ID to the file endpoints",
		api.WithTarget(showBackup))
	api.AddObject(r, "POST /instances/{id}/restore", "restore-volume",
		"Restore an instance from a backup on its next start. The current volume is detached and kept", restoreVolume)
}

// presentBackup returns a copy of a backup with the fields that are computed for clients.
func presentBackup(v *api.View, b *model.Backup) *model.Backup {
	shown := *b
	target := v.Node(b.Target) // the node that stores the backup, if any
	shown.IsUnreachable = target != nil && !target.Reachable
	shown.IsOfDetached = state.VolumeOfBackup(v, b).Detached

	// When a volume is transferred, IsWithdrawn marks the backups that are hidden from its new owner. The flag means
	// nothing to a caller who can see the backup, so clear it.
	shown.IsWithdrawn = false
	return &shown
}

func backUpVolume(ctx context.Context, v *api.View, in *VolumeTarget) (*model.Backup, error) {
	volume, err := findVolume(v, in.ID, in.Ref(), false /* prefersDetached */)
	if err != nil {
		return nil, err
	}
	res, err := v.Propose(ctx, &state.BackUpVolume{ID: volume.ID})
	if err != nil {
		return nil, err
	}
	return BackupTarget{ID: res.Object}.Find(v)
}

func listBackups(_ context.Context, v *api.View, in *listBackupsInput) (*api.PageResponse[model.Backup], error) {
	backups, _, err := findBackups(v, in.ID, in.Ref())
	if err != nil {
		return nil, err
	}
	key := func(b *model.Backup) string { return fmt.Sprintf("%020d", b.Number) } // padded, so it sorts numerically
	return api.Paginate(v, "backups"+in.ID, &in.Paging, slices.Values(backups), key)
}

func chooseBackup(_ context.Context, v *api.View, in *chooseBackupInput) (*model.Backup, error) {
	return findBackup(v, in.ID, in.Ref(), in.When)
}

func getBackup(_ context.Context, v *api.View, in *backupInput) (*model.Backup, error) {
	return in.Find(v)
}

func removeBackup(ctx context.Context, v *api.View, in *BackupTarget) (*struct{}, error) {
	// ProposeDeletion returns findErr, unless this request is a retry of one that has already deleted the backup.
	b, findErr := in.Find(v)
	return nil, v.ProposeDeletion(ctx, findErr, func() state.Command { return &state.RemoveBackup{ID: b.ID} })
}

// showBackup restores a backup to a temporary, read-only volume, so that its files can be browsed.
func showBackup(ctx context.Context, v *api.View, b *model.Backup, _ *BackupTarget) (*model.Volume, error) {
	res, err := v.Propose(ctx, &state.ShowBackup{ID: b.ID})
	if err != nil {
		return nil, err
	}
	return describeVolume(v, res.Object, "" /* workspaceRef */)
}

func restoreVolume(ctx context.Context, v *api.View, in *restoreVolumeInput) (*model.Instance, error) {
	restore := func(_ context.Context, v *api.View, inst *model.Instance) (state.Command, error) {
		b, err := findBackup(v, inst.ID, "" /* workspaceRef */, cmp.Or(in.Body.Backup, model.LatestBackup))
		if err != nil {
			return nil, err
		}
		return &state.RestoreVolume{Instance: inst.ID, Backup: b.ID}, nil
	}
	return changeInstance(ctx, v, &in.InstanceTarget, restore)
}
