package workload

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// DiskUsageCommand returns the berth df command.
func DiskUsageCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "df [NODE]",
		Short: "Show what fills each node's disk",
		Long: `Show what fills the disk that holds each node's volumes, by user and kind. You see your own
files, and those in workspaces that you manage. Cluster admins see everything. The rows add
up to the used space that df shows on the node.

Kinds:
  instances  volumes of notebooks, dev boxes and services; full size while they run
  jobs       volumes of jobs, with their results (berth job prune)
  sweeps     volumes of the tasks of sweeps and other arrays (berth rm TASK)
  detached   volumes kept after their instance or job was deleted (berth volume prune)
  images     layers count for a user if no one else's image has them (berth image rm)
  caches     the ~/.cache of jobs (berth cache clear)
  logs       output of instances and jobs
  uploads    code sent by berth run and berth up
  backups    backups that this node stores
  state      the cluster state and its snapshots
  untracked  volumes that the cluster doesn't know
  other      files outside berth, and whatever you can't see`,
		Example: `  berth df
  berth df gpu-1 -o json`,
		ValidArgsFunction: a.Complete(cli.NodeNames),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			var o client.ListOptions
			if len(args) > 0 {
				o.Node = args[0]
			}

			disks, err := cli.ListAll(c.Context(), cl.Disks(), o)
			if err != nil {
				return err
			}
			if err := printDisks(c.Context(), a, cl, disks); err != nil {
				return err
			}
			return diskProblems(disks)
		}),
	}
}

// diskLine is a line of the table that berth df prints.
type diskLine struct {
	disk *model.DiskUsage
	model.DiskRow
}

func printDisks(ctx context.Context, a *cli.App, cl *client.Client, disks []model.DiskUsage) error {
	if !a.IsForPeople() {
		byName := output.View[model.DiskUsage]{Name: func(d *model.DiskUsage) string { return d.NodeName }}
		return output.PrintList(a.Printer, byName, disks)
	}

	var lines []diskLine
	workspaces := map[string]bool{}
	for i := range disks {
		disk := &disks[i]
		if disk.Size == 0 {
			continue // the node didn't answer
		}

		for _, row := range disk.Rows {
			lines = append(lines, diskLine{disk, row})
			if row.Workspace != "" {
				workspaces[row.Workspace] = true
			}
		}
		if disk.Reserved > 0 {
			lines = append(lines, diskLine{disk, model.DiskRow{Kind: "reserved for root", Bytes: disk.Reserved}})
		}
		lines = append(lines,
			diskLine{disk, model.DiskRow{Kind: "free", Bytes: disk.Free}},
			diskLine{disk, model.DiskRow{Kind: "total", Bytes: disk.Size}})
	}

	names := cli.NewNameResolver(ctx, cl)
	view := output.View[diskLine]{Columns: []output.Column[diskLine]{
		{Title: "NODE", Cell: func(l *diskLine) string { return l.disk.NodeName }},
		{Title: "USER", Cell: func(l *diskLine) string { return l.User }},
		{Title: "WORKSPACE", Wide: len(workspaces) < 2, Cell: func(l *diskLine) string {
			return names.Workspace(l.Workspace)
		}},
		{Title: "KIND", Cell: func(l *diskLine) string { return string(l.Kind) }},
		{Title: "SIZE", Cell: func(l *diskLine) string { return words.Bytes(l.Bytes) }},
	}}
	return output.PrintList(a.Printer, view, lines)
}

// diskProblems returns an error if any of the disks couldn't be measured in full.
func diskProblems(disks []model.DiskUsage) error {
	var errs []error
	for _, disk := range disks {
		if disk.Problem != "" {
			errs = append(errs, model.Errorf(model.CodeUnavailable,
				"the figures for node %s are missing or incomplete: %s", disk.NodeName, disk.Problem))
		}
	}
	return errors.Join(errs...)
}
