package workload

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

func volumeBackupCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "backup NAME",
		Short: "Make a backup of a volume now",
		Long: `Backs up a volume to another node or to the bucket of the cluster, and waits until the backup
is complete. The instance may be running, and then pauses for a moment. By default, berth
makes such a backup daily and after each stop.`,
		Example: `  berth volume backup nb`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			made, err := cl.BackUpVolume(c.Context(), args[0])
			if err != nil {
				return err
			}
			a.PrintNote("%s: its volume is backed up to %s", args[0], storeText(cli.NewNameResolver(c.Context(), cl), made))
			if made, err = cl.WaitForBackup(c.Context(), made); c.Context().Err() != nil {
				return fmt.Errorf("interrupted: the backup continues in the background (berth volume backups %s)", args[0])
			} else if err != nil {
				return err
			}
			return a.PrintResult(made, made.ID, "%s has a backup of %s, with %s of new data", args[0], words.ExactTime(made.CreatedAt), words.Size(made.StoredMiB))
		}),
	}
}

func volumeBackupsCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "backups NAME",
		Short: "List the backups of the volumes of an instance",
		Long: `Lists the backups of an instance's volume and of its earlier volumes, oldest first. The
instance may be deleted. A backup is kept for up to 7 days after the next one, and the
newest backup as long as its volume.

` + whenHelp,
		Example: `  berth volume backups nb
  berth cp nb@tuesday:train.py .
  berth up nb2 --template jupyter-notebook --volume nb@3h`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			all, err := cli.ListAll(c.Context(), cl.VolumeBackups(args[0]), client.ListOptions{})
			if err != nil {
				return err
			}
			return output.PrintList(a.Printer, backupView(cli.NewNameResolver(c.Context(), cl)), all)
		}),
	}
}

func backupView(n *cli.NameResolver) output.View[model.Backup] {
	return output.View[model.Backup]{
		Name: func(c *model.Backup) string { return c.ID },
		Columns: []output.Column[model.Backup]{
			// The time is the name of a backup: users type it in NAME@WHEN.
			{Title: "TIME", Cell: func(c *model.Backup) string { return words.ExactTime(c.CreatedAt) }},
			{Title: "AGE", Cell: func(c *model.Backup) string { return output.Age(c.CreatedAt) }},
			{Title: "DATA", Cell: func(c *model.Backup) string { return words.Size(c.DataMiB) }},
			{Title: "STORED", Wide: true, Cell: func(c *model.Backup) string { return words.Size(c.StoredMiB) }},
			{Title: "STORE", Cell: func(c *model.Backup) string { return storeText(n, c) }},
			{Title: "STATE", Cell: backupState},
			{Title: "ID", Wide: true, Cell: func(c *model.Backup) string { return c.ID }},
			{Title: "VOLUME", Wide: true, Cell: func(c *model.Backup) string { return c.Subject.ID }},
			{Title: "PROBLEM", Wide: true, Cell: func(c *model.Backup) string { return c.Problem }},
		},
	}
}

func storeText(n *cli.NameResolver, c *model.Backup) string {
	return cmp.Or(n.Node(c.Target), "the bucket")
}

// backupState returns the most important state of a backup.
func backupState(c *model.Backup) string {
	switch {
	case c.Phase == model.BackupOpen:
		return "being written"
	case c.Problem != "":
		return "damaged"
	case c.IsUnreachable:
		return "unreachable"
	case c.IsOfDetached:
		return "of an earlier volume"
	}
	return "complete"
}

func volumeRestoreCommand(a *cli.App) *cobra.Command {
	w := waitFlags{timeout: defaultWait}
	c := &cobra.Command{
		Use:   "restore NAME[@WHEN]",
		Short: "Let an instance go on from a backup of its volume",
		Long: `Gives the next run of an instance a new volume with the files of a backup, by default the
latest. The instance must be stopped, unless its node is unreachable. Nothing is
overwritten: the present volume is detached and kept, and berth cp VOLUME-ID:PATH . gets
its files.

` + whenHelp,
		Example: `  berth volume restore nb --start
  berth volume restore nb@yesterday`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			inst, err := restoreVolume(c.Context(), cl, args[0])
			switch {
			case err != nil:
				return err
			case w.enabled:
				return applyAction(c.Context(), a, cl, []string{inst.ID}, instanceAction{apply: (*client.Client).StartInstance, targetPhase: "running"}, w)
			case inst.Status == model.StatusPending:
				return printState(c.Context(), a, cl, inst)
			}
			return a.PrintResult(inst, inst.Name, "%s gets the files at its next start: berth start %s", inst.Name, inst.Name)
		}),
	}
	c.Flags().BoolVar(&w.enabled, "start", false, "also start the instance, and wait until it is running")
	return c
}

// restoreVolume prints nothing, because the daemon's notice says which backup is taken and what it lacks.
func restoreVolume(ctx context.Context, cl *client.Client, ref string) (*model.Instance, error) {
	from, err := findBackup(ctx, cl, ref)
	if err != nil {
		return nil, err
	}
	name, _, _ := strings.Cut(ref, "@")
	instance := name
	if v := volumeWithID(ctx, cl, name); v != nil {
		instance = v.Instance
	}
	inst, err := cl.RestoreVolume(ctx, instance, from.ID)
	if model.CodeOf(err) == model.CodeNotFound {
		err = model.Errorf(model.CodeNotFound, "the instance of this backup was deleted").
			Advise("`berth up NAME --template TEMPLATE --volume %s@%s` starts a new one from the backup", name, from.ID)
	}
	return inst, err
}
