package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// VolumeCommand returns the berth volume command. A volume holds an instance's files on one node. When the instance is
// deleted, the volume becomes detached, and its storage policy determines how long it's kept.
func VolumeCommand(a *cli.App) *cobra.Command {
	return a.Group("volume", "Manage volumes and their backups", []string{"volumes", "vol"}, allVolumeNames,
		volumeListCommand(a), volumeGetCommand(a), volumeMoveCommand(a),
		volumeBackupCommand(a), volumeBackupsCommand(a), volumeRestoreCommand(a),
		volumeRemoveCommand(a), volumePruneCommand(a))
}

// volumeView defines how volumes are displayed, in a list and in detail.
func (l *listFlags) volumeView(n *cli.NameResolver) output.View[model.Volume] {
	return output.View[model.Volume]{
		Name: func(v *model.Volume) string { return v.ID },
		Columns: []output.Column[model.Volume]{
			{Title: "NAME", Cell: func(v *model.Volume) string { return v.Name }},
			{Title: "WORKSPACE", Wide: l.Workspace == "", Cell: func(v *model.Volume) string {
				return n.Workspace(v.Workspace)
			}},
			{Title: "OWNER", Wide: true, Cell: func(v *model.Volume) string { return v.Owner }},
			{Title: "NODE", Cell: func(v *model.Volume) string { return n.Node(v.Node) }},
			{Title: "SIZE", Cell: func(v *model.Volume) string { return words.Size(v.SizeMiB) }},
			{Title: "ON DISK", Cell: spaceOnDisk},
			{Title: "STATE", Cell: volumeState},
			{Title: "POLICY", Cell: func(v *model.Volume) string { return v.Policy }},
			{Title: "EXPIRES", Cell: volumeExpiryText},
			{Title: "AGE", Cell: func(v *model.Volume) string { return output.Age(v.CreatedAt) }},
			{Title: "LAST BACKUP", Cell: lastBackupCell},
			{Title: "ID", Wide: true, Cell: func(v *model.Volume) string { return v.ID }},
			{Title: "MESSAGE", HasAdvice: true, Wide: true, Cell: func(v *model.Volume) string {
				return n.InWorkspace(v.Workspace, v.Message)
			}},
		},
		Total: volumeTotals,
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
				{Label: "Not in results", Text: v.LeftOut},
				{Label: "Failed move", Text: failureText(v.MoveFailure)},
				{Label: "Storage policy", Text: v.Policy},
				{Label: "Expires", Text: output.Time(v.PurgeAt)},
				{Label: "Created", Text: output.Time(v.CreatedAt)},
				{Label: "Updated", Text: output.Time(v.UpdatedAt)},
			}
		},
	}
}

// volumeTotals adds up the columns SIZE and ON DISK.
func volumeTotals(volumes []model.Volume) string {
	var sizeMiB, onDiskMiB int64
	for i := range volumes {
		sizeMiB += volumes[i].SizeMiB
		if !volumes[i].IsLost() {
			onDiskMiB += volumes[i].PromisedMiB()
		}
	}
	return fmt.Sprintf("Total: %s, %s on disk (%s requested)",
		words.Count(len(volumes), "volume"), words.Size(onDiskMiB), words.Size(sizeMiB))
}

// spaceOnDisk returns the space that a volume occupies on its node.
func spaceOnDisk(v *model.Volume) string {
	if v.IsLost() {
		return words.Size(0)
	}
	return words.Size(v.PromisedMiB())
}

// volumeState returns the state to show for a volume. If several apply, it picks the most important one. The help text
// in volumeListCommand explains the states.
func volumeState(v *model.Volume) string {
	switch {
	case v.KeepsBackups() && v.IsLost():
		return "deleted"
	case v.IsLost():
		return "lost"
	case v.Purging:
		return "purging"
	case v.IsMoving():
		return fmt.Sprintf("moving %d%%", v.Incoming.Percent())
	case v.Incoming != nil: // data is arriving, but not from a move
		return fmt.Sprintf("restoring %d%%", v.Incoming.Percent())
	case v.ShowsBackup != "": // a temporary volume with a backup's files
		return "backup view"
	case v.Detached && !v.BelongsToTask():
		return "detached"
	case !v.OnDisk: // the node hasn't created it yet
		return "planned"
	}
	return "attached"
}

// lastBackupCell returns the age of a volume's last backup, for the list.
func lastBackupCell(v *model.Volume) string {
	if v.BackupProblem != "" {
		return cmp.Or(output.Ago(v.LastBackupAt), "none") + " (overdue)"
	}
	return output.Ago(v.LastBackupAt)
}

// lastBackupText is the longer form of lastBackupCell, for the detail view.
func lastBackupText(v *model.Volume) string {
	text := cmp.Or(output.Time(v.LastBackupAt), "none")
	if v.IsBackupCurrent {
		text += ", up to date"
	} else if !v.ResultsBackupAt.IsZero() {
		text += "; results backed up " + output.Time(v.ResultsBackupAt)
		missing := slices.DeleteFunc([]string{v.NotBackedUp, v.LeftOut}, func(names string) bool { return names == "" })
		if len(missing) > 0 {
			text += ", but not " + strings.Join(missing, ", ")
		}
	}

	switch {
	case v.BackupProblem != "":
		text += "; next backup is overdue: " + v.BackupProblem
	case v.BackupFailure != nil:
		text += "; last attempt failed at " + failureText(v.BackupFailure)
	}
	return text
}

func failureText(f *model.TransferFailure) string {
	if f == nil {
		return ""
	}
	return words.Time(f.At) + ": " + f.Message
}

// volumeSections describes an instance's volume.
func volumeSections(n *cli.NameResolver, i *model.Instance) []output.Section {
	sections := []output.Section{{Label: "Volume", Text: i.Volume}, {Label: "From backup", Text: i.FromBackup}}
	if moved := i.LastFailover; !moved.At.IsZero() {
		sections = append(sections, output.Section{Label: "Moved", Text: failoverText(n, moved)})
	}
	if i.Volume == "" {
		return sections
	}

	v, err := n.Volume(i.Volume)
	if err != nil || !v.MayHaveData() {
		return sections
	}

	return append(sections,
		output.Section{Label: "Volume state", Text: volumeState(v) + " (on " + n.Node(v.Node) + ")"},
		output.Section{Label: "Last backup", Text: lastBackupText(v)},
		output.Section{Label: "Not in results", Text: v.LeftOut},
		output.Section{Label: "Failed move", Text: failureText(v.MoveFailure)},
	)
}

// failoverText describes a service's move off a dead node. It names the old volume if that volume still exists.
func failoverText(n *cli.NameResolver, moved model.Failover) string {
	text := fmt.Sprintf("%s, off node %s, with %s", words.Time(moved.At), moved.From, moved.DescribeBackup())
	if old, err := n.Volume(moved.OldVolume); err == nil && !old.Purging && !old.IsLost() {
		text += ". Old volume: " + old.ID
	}
	return text
}

// volumeExpiryText describes when a volume will be deleted under its storage policy.
func volumeExpiryText(v *model.Volume) string {
	switch {
	case v.KeepsBackups():
		return output.Remaining(v.BackupsKeptUntil)
	case v.Purging:
		return "now"
	case v.Policy == model.PolicyWithJob:
		return "with the job"
	case v.PurgeAt.IsZero():
		return ""
	}
	return output.Remaining(v.PurgeAt)
}

func volumeListCommand(a *cli.App) *cobra.Command {
	var l listFlags
	c := cli.ListCommand(a, cobra.Command{
		Short: "List volumes",
		Long: `List the volumes in a workspace. Each volume is named after its instance. If several have
the same name, refer to them by ID (see -o wide).

SIZE is the requested size. ON DISK is the space taken on the node: the full size while
the volume is in use, otherwise just the size of its files. For totals by node and user,
see berth df.

States:
  attached     belongs to an instance, a job or a task of a sweep
  detached     its instance was deleted; expires unless you keep it (berth keep) or
               reuse it (berth up --volume)
  moving       being moved to another node
  restoring    being restored from a backup
  backup view  a backup opened by berth cp or berth ls; expires after a day
  lost         its node no longer has the data
  deleted      only its backups remain, until they expire`,
		Example: `  berth volume ls
  berth volume ls -A -o wide`,
	}, cli.Volumes.Where(&l.ListOptions), l.volumeView)
	l.addAllWorkspacesFlag(c)
	return c
}

func volumeGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:     "get NAME",
		Short:   "Show details of a volume",
		Example: `  berth volume get nb`,
	}, cli.Volumes.Get, new(listFlags).volumeView)
}

func volumeRemoveCommand(a *cli.App) *cobra.Command {
	var purge, dryRun bool
	c := &cobra.Command{
		Use:   "rm NAME[@WHEN]...",
		Short: "Delete detached volumes or individual backups",
		Long: `Delete detached volumes and their data. To delete an attached volume, delete its instance
first. Backups are kept for 7 days, or for the workspace's retention period if shorter.

NAME@WHEN deletes a single backup. WHEN is a backup ID, or a date or time that matches
exactly one backup. Only cluster admins can delete the latest backup, or the one needed
to restore the volume as it was 24 hours ago.`,
		Example: `  berth volume rm nb --yes
  berth volume rm nb@2026-12-29T14:30`,
		ValidArgsFunction: a.Complete(detachedVolumeNames),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if dryRun {
				return previewEach(c.Context(), a, args, func(ref string) (*model.DeletionPreview, error) {
					return previewVolumeRemoval(c.Context(), cl, ref)
				})
			}
			return cli.ForEach(c.Context(), args, func(ref string) error {
				if namesBackup(ref) {
					return removeBackup(c.Context(), a, cl, ref)
				}
				return removeVolume(c.Context(), a, cl, ref, purge)
			})
		}),
	}
	c.Flags().BoolVar(&purge, "purge", false, "also delete the backups immediately (cluster admins only)")
	cli.AddDeletionDryRunFlag(c, &dryRun)
	return a.WithYesFlag(c)
}

// previewVolumeRemoval returns what berth volume rm would delete for a volume or a backup.
func previewVolumeRemoval(ctx context.Context, cl *client.Client, ref string) (*model.DeletionPreview, error) {
	if namesBackup(ref) {
		backup, err := findOnlyBackup(ctx, cl, ref)
		if err != nil {
			return nil, err
		}
		items := []model.Deletion{{ID: backup.ID, Name: ref, SizeMiB: backup.StoredMiB}}
		return &model.DeletionPreview{Items: items}, nil
	}

	// An ID works in any workspace.
	workspace, err := cli.WorkspaceRef(ctx, cl, nil)
	if volume := volumeWithID(ctx, cl, ref); volume != nil {
		workspace, err = volume.Workspace, nil
	}
	if err != nil {
		return nil, err
	}

	return cl.PreviewDeletion(ctx, workspace, model.DeletionRequest{Volumes: []string{ref}})
}

func removeVolume(ctx context.Context, a *cli.App, cl *client.Client, ref string, purge bool) error {
	if err := a.ConfirmOnTerminal("Delete volume %s and all its data?", ref); err != nil {
		return err
	}
	if err := cl.Volumes.DeleteWith(ctx, ref, map[string]any{"purge": purge}); err != nil {
		return err
	}
	return a.PrintDone(ref, "Deleting volume %s", ref)
}

func volumePruneCommand(a *cli.App) *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use:   "prune",
		Short: "Delete detached volumes that nobody has kept",
		Long: `Delete your detached volumes in this workspace, along with their data. These are left over
from deleted instances and jobs, or from restores. If you're a workspace owner or admin,
this deletes everyone's detached volumes.

Volumes are skipped if they're protected with berth keep or the storage policy retain,
hold results of a job that still exists, or are waiting for their node to come back. To
delete one of those, use berth volume rm. Backups are kept for up to 7 days.`,
		Example: `  berth volume prune --dry-run
  berth volume prune`,
		RunE: a.WithWorkspace(func(c *cobra.Command, cl *client.Client, workspace string, _ []string) error {
			// The preview selects the volumes, so a dry run can't differ from the real one.
			preview, err := cl.PreviewDeletion(c.Context(), workspace, model.DeletionRequest{PruneVolumes: true})
			if err != nil {
				return err
			}
			if dryRun {
				return a.PrintDeletion(preview)
			}
			return pruneVolumes(c.Context(), a, cl, workspace, preview)
		}),
	}
	cli.AddDeletionDryRunFlag(c, &dryRun)
	return a.WithYesFlag(c)
}

// pruneVolumes deletes the volumes that a preview has selected.
func pruneVolumes(
	ctx context.Context, a *cli.App, cl *client.Client, workspace string, preview *model.DeletionPreview,
) error {
	a.PrintSkipped(preview)
	if len(preview.PrunedVolumes)+preview.SkippedVolumes == 0 {
		a.PrintLine("No volumes to prune")
		return nil
	}

	if !a.Yes && len(preview.PrunedVolumes) > 0 {
		count := words.Count(len(preview.PrunedVolumes), "detached volume")
		if err := a.Confirm("Delete %s (%s), including all data?", count, cli.FreedSpaceText(preview)); err != nil {
			return err
		}

		// Somebody may have kept a volume while the question was open.
		latest, err := cl.PreviewDeletion(ctx, workspace, model.DeletionRequest{PruneVolumes: true})
		if err != nil {
			return err
		}
		preview.PrunedVolumes = slices.DeleteFunc(preview.PrunedVolumes, func(id string) bool {
			return !slices.Contains(latest.PrunedVolumes, id)
		})
	}

	for _, id := range preview.PrunedVolumes {
		if err := cl.Volumes.Delete(ctx, id); err != nil {
			return err
		}
	}

	a.PrintLine("Deleting %s", words.Count(len(preview.PrunedVolumes), "volume"))
	if preview.SkippedVolumes > 0 {
		a.PrintLine("Skipped %s owned by other users (requires workspace owner or admin rights)",
			words.Count(preview.SkippedVolumes, "volume"))
	}
	return nil
}

// volumeNames returns a way to refer to each volume on the command line. That's normally its instance's name. It's the
// ID if several deleted instances had the same name, or for a backup view (a temporary volume with a backup's files).
func volumeNames(volumes []model.Volume) []string {
	detachedCount := map[string]int{} // keyed by name
	for _, v := range volumes {
		if v.Detached {
			detachedCount[v.Name]++
		}
	}

	return output.Map(volumes, func(v model.Volume) string {
		ambiguous := v.Detached && detachedCount[v.Name] > 1
		if ambiguous || v.ShowsBackup != "" {
			return v.ID
		}
		return v.Name
	})
}

// allVolumeNames lists the workspace's volumes for shell completion.
func allVolumeNames(ctx context.Context, cl *client.Client) ([]string, error) {
	items, err := cli.ListAll(ctx, cl.Volumes, client.ListOptions{})
	return volumeNames(items), err
}

// detachedVolumeNames lists the volumes of deleted instances for shell completion.
func detachedVolumeNames(ctx context.Context, cl *client.Client) ([]string, error) {
	items, err := listDetached(ctx, cl)
	return volumeNames(items), err
}

// listDetached lists the detached volumes that aren't already being deleted.
var listDetached = cli.Volumes.Where(&client.ListOptions{Detached: true}).
	Only(func(v *model.Volume) bool { return !v.Purging })

// volumeRetentionText describes how long a volume will be kept, as a phrase that can follow "kept".
func volumeRetentionText(v *model.Volume) string {
	switch {
	case v.KeepsBackups():
		return "until " + output.ExpectedTime(v.BackupsKeptUntil)
	case v.Policy == model.PolicyWithJob:
		return "as long as the job"
	case v.AwaitsNode && v.Policy != "retain":
		return "until its node is back (then storage policy " + v.Policy + " applies)"
	case v.PurgeAt.IsZero():
		return "indefinitely"
	}
	return "until " + output.ExpectedTime(v.PurgeAt)
}
