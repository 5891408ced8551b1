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

func VolumeCommand(a *cli.App) *cobra.Command {
	return a.Group("volume", "Manage volumes and their backups, also of deleted instances", []string{"volumes", "vol"}, allVolumeNames,
		volumeListCommand(a), volumeGetCommand(a), volumeMoveCommand(a), volumeBackupCommand(a), volumeBackupsCommand(a), volumeRestoreCommand(a),
		volumeRemoveCommand(a), volumePruneCommand(a))
}

// volumeView shows volumes in a list with the flags l.
func (l *listFlags) volumeView(n *cli.NameResolver) output.View[model.Volume] {
	return output.View[model.Volume]{
		Name: func(v *model.Volume) string { return v.ID },
		Columns: []output.Column[model.Volume]{
			{Title: "NAME", Cell: func(v *model.Volume) string { return v.Name }},
			{Title: "WORKSPACE", Wide: l.Workspace == "", Cell: func(v *model.Volume) string { return n.Workspace(v.Workspace) }},
			{Title: "OWNER", Wide: true, Cell: func(v *model.Volume) string { return v.Owner }},
			{Title: "NODE", Cell: func(v *model.Volume) string { return n.Node(v.Node) }},
			{Title: "SIZE", Cell: func(v *model.Volume) string { return words.Size(v.SizeMiB) }},
			{Title: "ON DISK", Cell: spaceOnDisk},
			{Title: "STATE", Cell: volumeState},
			{Title: "POLICY", Cell: func(v *model.Volume) string { return v.Policy }},
			{Title: "DELETION", Cell: volumeEnd},
			{Title: "AGE", Cell: func(v *model.Volume) string { return output.Age(v.CreatedAt) }},
			{Title: "LAST BACKUP", Cell: lastBackupCell},
			{Title: "ID", Wide: true, Cell: func(v *model.Volume) string { return v.ID }},
			{Title: "MESSAGE", HasAdvice: true, Wide: true, Cell: func(v *model.Volume) string { return n.InWorkspace(v.Workspace, v.Message) }},
		},
		Detail: func(v *model.Volume) []output.Section {
			return []output.Section{
				{Label: "ID", Text: v.ID},
				{Label: "Workspace", Text: n.Workspace(v.Workspace)},
				{Label: "Instance", Text: strings.TrimSpace(v.Name + " " + v.Instance)},
				{Label: "Owner", Text: v.Owner},
				{Label: "Node", Text: n.Node(v.Node)},
				{Label: "Size", Text: words.Size(v.SizeMiB)},
				{Label: "On disk", Text: spaceOnDisk(v)},
				{Label: "State", Text: volumeState(v)},
				{Label: "Reason", Text: words.Reason(v.Reason)},
				{Label: "Message", Text: n.InWorkspace(v.Workspace, v.Message)},
				{Label: "Last backup", Text: lastBackupText(v)},
				{Label: "Failed move", Text: failureText(v.MoveFailure)},
				{Label: "Storage policy", Text: v.Policy},
				{Label: "To be deleted", Text: output.Time(v.PurgeAt)},
				{Label: "Created", Text: output.Time(v.CreatedAt)},
				{Label: "Updated", Text: output.Time(v.UpdatedAt)},
			}
		},
	}
}

// spaceOnDisk returns the space that a volume occupies on its node.
func spaceOnDisk(v *model.Volume) string {
	if v.IsLost() {
		return words.Size(0)
	}
	return words.Size(v.PromisedMiB())
}

// volumeState returns the most important state of a volume.
func volumeState(v *model.Volume) string {
	switch {
	case v.KeepsBackups() && v.IsLost():
		return "deleted"
	case v.IsLost():
		return "lost"
	case v.Purging:
		return "purging"
	case v.IsMoving():
		return fmt.Sprintf("moving %d %%", v.Incoming.Percent())
	case v.Incoming != nil:
		return fmt.Sprintf("restoring %d %%", v.Incoming.Percent())
	case v.ShowsBackup != "":
		return "opened backup"
	case v.Detached:
		return "detached"
	case !v.OnDisk:
		return "planned"
	}
	return "attached"
}

func lastBackupCell(v *model.Volume) string {
	if v.BackupProblem != "" {
		return cmp.Or(output.Ago(v.LastBackupAt), "none") + " (late)"
	}
	return output.Ago(v.LastBackupAt)
}

func lastBackupText(v *model.Volume) string {
	text := cmp.Or(output.Time(v.LastBackupAt), "none")
	if v.IsBackupCurrent {
		text += ", with all files"
	} else if !v.ResultsBackupAt.IsZero() {
		text = "of the results " + output.Time(v.ResultsBackupAt) + "; of the whole volume: " + text
	}
	switch {
	case v.BackupProblem != "":
		text += "; the next backup is late: " + v.BackupProblem
	case v.BackupFailure != nil:
		text += "; a backup has failed at " + failureText(v.BackupFailure)
	}
	return text
}

func failureText(f *model.TransferFailure) string {
	if f == nil {
		return ""
	}
	return words.Time(f.At) + ": " + f.Message
}

// volumeSections describe the volume of an instance.
func volumeSections(n *cli.NameResolver, i *model.Instance) []output.Section {
	sections := []output.Section{{Label: "Volume", Text: i.Volume}, {Label: "From backup", Text: i.FromBackup}}
	if i.Volume == "" {
		return sections
	}
	v, err := n.Volume(i.Volume)
	if err != nil || !v.MayHaveData() {
		return sections
	}
	return append(sections, output.Section{Label: "Volume state", Text: volumeState(v) + ", on " + n.Node(v.Node)},
		output.Section{Label: "Last backup", Text: lastBackupText(v)}, output.Section{Label: "Failed move", Text: failureText(v.MoveFailure)})
}

// volumeEnd returns when a volume is deleted by its storage policy.
func volumeEnd(v *model.Volume) string {
	switch {
	case v.KeepsBackups():
		return output.Remaining(v.BackupsKeptUntil)
	case v.Purging:
		return "now"
	case v.Policy == model.PolicyWithJob:
		return "with its job"
	case v.PurgeAt.IsZero():
		return ""
	}
	return output.Remaining(v.PurgeAt)
}

func volumeListCommand(a *cli.App) *cobra.Command {
	var l listFlags
	c := cli.ListCommand(a, cobra.Command{
		Short: "List the volumes of a workspace",
		Long: `Lists the volumes of a workspace. A volume has the name of its instance. Other commands
take this name or the id; if several deleted instances had the same name, they need the
id (berth volume ls -o wide). SIZE is the size that the instance asked for. ON DISK
is the space that the volume takes from its node: the whole size while a run uses the
volume, otherwise only the space for its files.

States: attached (used by an instance); detached (its instance was deleted; the volume
is deleted at the time shown, unless you keep it with berth keep or use it with
berth up --volume); lost (its node no longer has the data); deleted (only its backups
are left, until the time shown); moving;
restoring; opened backup (berth cp or berth ls has read a backup; deleted after a day).`,
		Example: `  berth volume ls
  berth volume ls -A -o wide`,
	}, cli.Volumes.Where(&l.ListOptions), l.volumeView)
	l.addAllWorkspacesFlag(c)
	return c
}

func volumeGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:     "get NAME",
		Short:   "Show one volume",
		Example: `  berth volume get nb`,
	}, cli.Volumes.Get, new(listFlags).volumeView)
}

func volumeRemoveCommand(a *cli.App) *cobra.Command {
	var purge bool
	c := &cobra.Command{
		Use:   "rm NAME[@WHEN]...",
		Short: "Delete detached volumes with their data, or single backups",
		Long: `Deletes detached volumes with their data. Their backups stay for seven days, or for the
workspace's retention if that's shorter. On a terminal the command asks for confirmation.
To delete the volume of an existing instance, delete the instance first.

NAME@WHEN deletes one backup. WHEN is its id, or a day or a time with only this backup.
Only a cluster admin can delete the newest backup, or the one that undoes the last day.`,
		Example: `  berth volume rm nb --yes
  berth volume rm nb@2026-12-29T14:30`,
		ValidArgsFunction: a.Complete(detachedVolumeNames),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return cli.ForEach(c.Context(), args, func(ref string) error {
				if namesBackup(ref) {
					return removeBackup(c.Context(), a, cl, ref)
				}
				return removeVolume(c.Context(), a, cl, ref, purge)
			})
		}),
	}
	c.Flags().BoolVar(&purge, "purge", false, "delete the backups now too (cluster admins only)")
	return a.WithYesFlag(c)
}

func removeVolume(ctx context.Context, a *cli.App, cl *client.Client, ref string, purge bool) error {
	if err := a.ConfirmOnTerminal("Delete volume %s with all its data?", ref); err != nil {
		return err
	}
	if err := cl.Volumes.DeleteWith(ctx, ref, map[string]any{"purge": purge}); err != nil {
		return err
	}
	a.PrintLine("volume %s is being deleted", ref)
	return nil
}

func volumePruneCommand(a *cli.App) *cobra.Command {
	return a.WithYesFlag(&cobra.Command{
		Use:   "prune",
		Short: "Delete all detached volumes of a workspace with their data",
		Long: `Deletes all detached volumes of a workspace with their data: the volumes of
deleted instances and jobs, and those that a restore has set aside, except while their
node is away. Attached volumes stay, and so do volumes of other users, unless
you are an owner or admin of the workspace. Backups stay for up to seven days.`,
		Example: `  berth volume prune`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			// Nobody has seen the newest files of a volume that waits for its node.
			volumes, err := listDetached.Only(func(v *model.Volume) bool { return !v.AwaitsNode })(c.Context(), cl)
			if err != nil {
				return err
			}
			ids := output.Map(volumes, func(v model.Volume) string { return v.ID })
			if len(ids) == 0 {
				a.PrintLine("there are no detached volumes")
				return nil
			}
			if !a.Yes {
				if err := a.Confirm("Delete %s of deleted instances with all data?", words.Count(len(ids), "volume")); err != nil {
					return err
				}
			}
			others := 0
			for _, id := range ids {
				err := cl.Volumes.Delete(c.Context(), id)
				switch {
				case model.CodeOf(err) == model.CodeDenied:
					others++
				case err != nil:
					return err
				}
			}
			a.PrintLine("deleting %s", words.Count(len(ids)-others, "volume"))
			if others > 0 {
				a.PrintLine("%s of other users stay: only their owners, and owners and admins of the workspace, may delete them", words.Count(others, "volume"))
			}
			return nil
		}),
	})
}

// volumeNames returns the name or id with which commands find each volume: the name of its instance,
// unless several deleted instances had this name.
func volumeNames(volumes []model.Volume) []string {
	detached := map[string]int{}
	for _, v := range volumes {
		if v.Detached {
			detached[v.Name]++
		}
	}
	return output.Map(volumes, func(v model.Volume) string {
		if v.Detached && detached[v.Name] > 1 || v.ShowsBackup != "" {
			return v.ID
		}
		return v.Name
	})
}

// allVolumeNames completes the volumes of the workspace.
func allVolumeNames(ctx context.Context, cl *client.Client) ([]string, error) {
	items, err := cli.ListAll(ctx, cl.Volumes, client.ListOptions{})
	return volumeNames(items), err
}

// detachedVolumeNames completes the volumes of deleted instances.
func detachedVolumeNames(ctx context.Context, cl *client.Client) ([]string, error) {
	items, err := listDetached(ctx, cl)
	return volumeNames(items), err
}

var listDetached = cli.Volumes.Where(&client.ListOptions{Detached: true}).Only(func(v *model.Volume) bool { return !v.Purging })

func volumeRetentionText(v *model.Volume) string {
	switch {
	case v.Policy == model.PolicyWithJob:
		return "as long as the job"
	case v.AwaitsNode && v.Policy != "retain":
		return "until the node is back, and then by the storage policy " + v.Policy
	case v.PurgeAt.IsZero():
		return "indefinitely"
	}
	return "until " + output.ExpectedTime(v.PurgeAt)
}
