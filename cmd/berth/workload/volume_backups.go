package workload

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

func volumeBackupCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "backup NAME",
		Short: "Back up a volume now",
		Long: `Back up a volume to another node or the cluster's bucket, and wait for it to finish.
A running instance pauses briefly. By default, volumes are also backed up hourly and after
every stop.`,
		Example: `  berth volume backup nb`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			ctx := c.Context()
			backup, err := cl.BackUpVolume(ctx, args[0])
			if err != nil {
				return err
			}
			a.PrintNote("Backing up %s to %s", args[0], backupLocationText(cli.NewNameResolver(ctx, cl), backup))

			backup, err = cl.WaitForBackup(ctx, backup)
			if ctx.Err() != nil {
				return message.Errorf("interrupted").
					Advise("The backup continues in the background. To check on it: `berth volume backups %s`", args[0])
			}
			if err != nil {
				return err
			}

			return a.PrintResult(backup, backup.ID, "Backed up %s as of %s (%s of new data)",
				args[0], words.ExactTime(backup.CreatedAt), words.Size(backup.StoredMiB))
		}),
	}
}

func volumeBackupsCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "backups NAME",
		Short: "List an instance's backups",
		Long: `List the backups of an instance's current and earlier volumes, oldest first. This also
works for deleted instances. The latest backup is kept as long as its volume. Older ones
are kept for up to 7 days after they're superseded.

` + whenHelp,
		Example: `  berth volume backups nb
  berth cp nb@tuesday:train.py .
  berth up nb2 --template jupyter-notebook --volume nb@3h`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			backups, err := cli.ListAll(c.Context(), cl.VolumeBackups(args[0]), client.ListOptions{})
			if err != nil {
				return err
			}
			view := backupView(cli.NewNameResolver(c.Context(), cl), args[0])
			return output.PrintList(a.Printer, view, backups)
		}),
	}
}

func backupView(n *cli.NameResolver, name string) output.View[model.Backup] {
	return output.View[model.Backup]{
		Name: func(b *model.Backup) string { return b.ID },
		Columns: []output.Column[model.Backup]{
			// Users paste this into commands, so it's a single word and uses local time, as WHEN does.
			{Title: "NAME@WHEN", IsVerbatim: true, Cell: func(b *model.Backup) string {
				return name + "@" + b.CreatedAt.Local().Format("2006-01-02T15:04:05")
			}},
			{Title: "AGE", Wide: true, Cell: func(b *model.Backup) string { return output.Age(b.CreatedAt) }},
			{Title: "DATA", Cell: func(b *model.Backup) string { return words.Size(b.DataMiB) }},
			{Title: "STORED", Wide: true, Cell: func(b *model.Backup) string { return words.Size(b.StoredMiB) }},
			{Title: "LOCATION", Cell: func(b *model.Backup) string { return backupLocationText(n, b) }},
			{Title: "STATE", Cell: backupState},
			{Title: "ID", Wide: true, Cell: func(b *model.Backup) string { return b.ID }},
			{Title: "VOLUME", Wide: true, Cell: func(b *model.Backup) string { return b.Subject.ID }},
			{Title: "PROBLEM", Wide: true, Cell: func(b *model.Backup) string { return b.Problem }},
		},
	}
}

// backupLocationText returns the name of the node that stores a backup, or "cluster storage" if it isn't on a node.
func backupLocationText(n *cli.NameResolver, b *model.Backup) string {
	return cmp.Or(n.Node(b.Target), "cluster storage")
}

// backupState returns the state to show for a backup. If several apply, it picks the most important one.
func backupState(b *model.Backup) string {
	switch {
	case b.Phase == model.BackupOpen:
		return "in progress"
	case b.Problem != "":
		return "damaged"
	case b.IsUnreachable:
		return "unreachable"
	case b.IsOfDetached:
		return "from earlier volume"
	}
	return "complete"
}

func volumeRestoreCommand(a *cli.App) *cobra.Command {
	var w waitFlags
	c := &cobra.Command{
		Use:   "restore NAME[@WHEN]",
		Short: "Restore an instance's volume from a backup",
		Long: `Restore a backup (the latest by default) to a new volume, which the instance uses from its
next start. The instance must be stopped, unless its node is unreachable.

Nothing is overwritten. The current volume is detached and kept, and you can still copy
files from it with berth cp.

` + whenHelp,
		Example: `  berth volume restore nb --start
  berth volume restore nb@yesterday`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			inst, err := restoreVolume(c.Context(), a, cl, args[0], w)
			if err != nil {
				return err
			}

			if w.enabled { // --start
				start := instanceAction{apply: (*client.Client).StartInstance, targetPhase: "running"}
				return applyAction(c.Context(), a, cl, []string{inst.ID}, start, w)
			}
			if inst.Status == model.StatusPending { // it's already waiting to start
				return printState(c.Context(), a, cl, inst)
			}

			if err := a.PrintResult(inst, inst.Ref(), "%s will be restored at its next start", inst.Name); err != nil {
				return err
			}
			if a.IsForPeople() {
				a.PrintLine("To start it: berth start %s", inst.Name)
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&w.enabled, "start", false, "start the instance and wait until it's running")
	return a.WithYesFlag(c)
}

// restoreVolume restores the backup NAME[@WHEN] for its instance. It doesn't print the outcome, because the daemon
// sends a notice that says which backup is used and what's missing from it. With --start, it restores
// nothing unless the instance could then start.
func restoreVolume(
	ctx context.Context, a *cli.App, cl *client.Client, ref string, start waitFlags,
) (*model.Instance, error) {
	backup, err := findBackup(ctx, cl, ref)
	if err != nil {
		return nil, err
	}

	// NAME is usually the instance's name, but it can also be the ID of a volume.
	name, _, _ := cutWhen(ref)
	instance := name
	if v := volumeWithID(ctx, cl, name); v != nil {
		instance = v.Instance
	}

	// If the instance might still be running on an unreachable node, ask before making a second copy of it.
	var inst *model.Instance
	err = confirmSecondCopy(ctx, a, cl, instance)
	if err == nil && start.enabled {
		err = cli.CheckAll(ctx, cl, []string{instance}, func(ctx context.Context, ref string) error {
			if _, err := cl.RestoreVolume(ctx, ref, backup.ID); err != nil {
				return err
			}
			_, err := cl.StartInstance(ctx, ref)
			return err
		})
	}
	if err == nil {
		inst, err = cl.RestoreVolume(ctx, instance, backup.ID)
	}
	if model.CodeOf(err) == model.CodeNotFound { // from any of these calls
		return inst, model.Errorf(model.CodeNotFound, "can't restore %s: the instance was deleted", name).
			Advise("To create a new one from the backup: `berth up NAME --template TEMPLATE --volume %s@%s`",
				name, backup.ID)
	}
	return inst, err
}
