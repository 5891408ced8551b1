package admin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/durablefile"
	"berth/model"
	"berth/state/backup"
)

func SnapshotCommand(a *cli.App) *cobra.Command {
	return a.Group("snapshot", "Save and restore the cluster's state", nil, nil, snapshotSaveCommand(a), snapshotInspectCommand(a), snapshotRestoreCommand(a))
}

func snapshotSaveCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "save [FILE]",
		Short: "Save the cluster's state to a file",
		Long: `Saves the whole state of the cluster to a file that only you can read: workspaces,
instances, runs, costs. The data of volumes and images aren't included. Also keep
copies of secret.key and node-id from the data directory of a server, in another place:
without the first, secrets can't be decrypted, and without both, the other hosts of the
cluster don't connect to a server that was restored on a new disk.

The default file name has the cluster's name and the time. An existing file is
replaced when the new one is complete. The file - is standard output.`,
		Example: `  berth cluster snapshot save
  berth cluster snapshot save /mnt/backup/berth.snapshot`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			save := func(w io.Writer) error { return cl.SaveSnapshot(c.Context(), w) }
			file := strings.Join(args, "")
			if file == "-" {
				return save(a.Stdout)
			}
			if file == "" {
				cluster, err := cl.Cluster(c.Context())
				if err != nil {
					return err
				}
				file = snapshotFile(cluster.Name, time.Now())
			}
			var head model.SnapshotHeader
			err := durablefile.WriteFrom(file, func(w io.Writer) (err error) {
				if err = save(w); err == nil {
					head, err = verifyWritten(w)
				}
				return err
			})
			if err != nil {
				return err
			}
			return printSaved(a, file, &head)
		}),
	}
}

// snapshotFile returns the default name of a snapshot's file. The cluster's name comes from the server and isn't
// trusted: Slugify removes path characters such as / and dots.
func snapshotFile(cluster string, at time.Time) string {
	return cmp.Or(model.Slugify(cluster), "cluster") + "-" + at.UTC().Format("20060102T150405Z") + ".snapshot"
}

// verifyWritten reads the new snapshot back and verifies its checksums, so that damage is found before a restore.
func verifyWritten(w io.Writer) (head model.SnapshotHeader, err error) {
	f, ok := w.(*os.File)
	if !ok {
		return head, errors.New("the file can't be read again")
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return head, fmt.Errorf("read %s again: %w", f.Name(), err)
	}
	return backup.Verify(f)
}

func printSaved(a *cli.App, file string, head *model.SnapshotHeader) error {
	err := a.PrintResult(head, file, "%s: cluster %s at index %d, %s", file, head.Name, head.Index, contentsText(&head.Contents))
	if a.IsForPeople() && len(head.Keys) > 0 {
		a.PrintLine("to decrypt its secrets, key %s is required: also keep a copy of secret.key", strings.Join(head.Keys, ", "))
	}
	if a.IsForPeople() && head.Contents.Nodes > 1 {
		a.PrintLine("after a restore on a new disk, other hosts only connect to a server with its old secret.key and node-id: also keep copies of these files of its data directory")
	}
	return err
}

func contentsText(c *model.StateCounts) string {
	return strings.Join([]string{quantity.Pluralize(c.Workspaces, "workspace"), quantity.Pluralize(c.Instances, "instance"), quantity.Pluralize(c.LiveRuns, "live run"),
		quantity.Pluralize(c.Nodes, "node"), quantity.Pluralize(c.Volumes, "volume"), model.FormatUSD(c.SpentMicroUSD) + " spent"}, ", ")
}

func snapshotInspectCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "inspect FILE",
		Short: "Verify a snapshot and show its contents",
		Long: `Verifies the checksums of a snapshot and shows its contents. This works without a
daemon. The exit code is 1 if the file is damaged.`,
		Example: `  berth cluster snapshot inspect /var/lib/berth/snapshots/berth-20260131T000000Z.snapshot`,
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := openSnapshot(args[0])
			if err != nil {
				return err
			}
			defer f.Close()
			head, err := backup.Verify(f)
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			return output.PrintObject(a.Printer, &head, head.Name, snapshotDetail)
		},
	}
}

func openSnapshot(file string) (*os.File, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("read the snapshot: %w", err)
	}
	if info, err := f.Stat(); err == nil && info.IsDir() {
		f.Close()
		return nil, fmt.Errorf("%s is a directory: name a snapshot file", file)
	}
	return f, nil
}

func snapshotDetail(h *model.SnapshotHeader) []output.Section {
	keys := "none: there are no secrets"
	if len(h.Keys) > 0 {
		keys = strings.Join(h.Keys, ", ") + " in secret.key"
	}
	return []output.Section{
		{Label: "File", Text: "complete, checksums are valid"},
		{Label: "Cluster", Text: fmt.Sprintf("%s (%s)", h.Name, h.Cluster)},
		{Label: "Taken", Text: quantity.FormatTimeAndAge(h.TakenAt)},
		{Label: "Index", Text: fmt.Sprintf("%d, term %d, incarnation %d", h.Index, h.Term, h.Incarnation)},
		{Label: "Required key", Text: keys},
		{Label: "Size", Text: quantity.FormatBytes(h.Bytes)},
		{Label: "Workspaces", Text: fmt.Sprint(h.Contents.Workspaces)},
		{Label: "Instances", Text: fmt.Sprint(h.Contents.Instances)},
		{Label: "Live runs", Text: fmt.Sprint(h.Contents.LiveRuns)},
		{Label: "Nodes", Text: fmt.Sprint(h.Contents.Nodes)},
		{Label: "Volumes", Text: fmt.Sprint(h.Contents.Volumes)},
		{Label: "Total spent", Text: model.FormatUSD(h.Contents.SpentMicroUSD)},
	}
}

func snapshotRestoreCommand(a *cli.App) *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the cluster's state by a snapshot",
		Long: `Restores the cluster's state from a snapshot. Later changes are lost, and objects that
were deleted later return. The command first shows the differences and asks for
confirmation.

Containers keep running. A container whose run is in the snapshot belongs to this run
again. All others are quarantined, and their GPUs aren't allocated until you end the
containers (berth node orphans). The data of volumes isn't changed.

An empty cluster accepts any snapshot and takes over the snapshot's identity. Other
clusters accept only their own snapshots. secret.key must contain the keys that
decrypt the snapshot's secrets.`,
		Example: `  berth cluster snapshot restore berth.snapshot --dry-run
  berth cluster snapshot restore berth.snapshot --yes`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if dryRun || !a.Yes {
				plan, err := sendSnapshot(c, cl, args[0], true) // dry run
				if err != nil {
					return err
				}
				if dryRun {
					return printRestoration(a, plan)
				}
				if err := a.ConfirmEffects(restorationText(plan), "Restore cluster %s?", plan.Snapshot.Name); err != nil {
					return err
				}
			}
			done, err := sendSnapshot(c, cl, args[0], false) // the real restore
			if err != nil {
				return err
			}
			return printRestoration(a, done)
		}),
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show the differences")
	return a.WithYesFlag(c)
}

func sendSnapshot(c *cobra.Command, cl *client.Client, file string, dryRun bool) (*model.RestoreResult, error) {
	f, err := openSnapshot(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return cl.RestoreSnapshot(c.Context(), f, dryRun)
}

func printRestoration(a *cli.App, r *model.RestoreResult) error {
	if a.IsMachineReadable() {
		return a.WriteDocument(r)
	}
	for _, line := range restorationText(r) {
		a.PrintLine("%s", line)
	}
	return nil
}

// restorationText says what a restore would change, or has changed.
func restorationText(r *model.RestoreResult) []string {
	h := r.Snapshot
	lines := []string{fmt.Sprintf("cluster %s will be restored to %s (index %d): %s", h.Name, h.TakenAt.Format("2006-01-02 15:04:05 UTC"), h.Index, contentsText(&h.Contents)),
		fmt.Sprintf("current state at index %d: %s", r.Index, contentsText(&r.Replaced))}
	if r.Applied {
		lines = []string{fmt.Sprintf("cluster %s was restored to %s (index %d), incarnation %d: %s",
			h.Name, h.TakenAt.Format("2006-01-02 15:04:05 UTC"), h.Index, r.Incarnation, contentsText(&h.Contents))}
	}
	add := func(label string, names []string, what, more string) {
		if len(names) > 0 {
			lines = append(lines, fmt.Sprintf("%s: %s%s: %s", label, quantity.Pluralize(len(names), what), more, joinLimited(names)))
		}
	}
	add("lost", r.LostWorkspaces, "workspace", "")
	add("lost", r.LostInstances, "instance", "")
	add("moved", r.LostVolumes, "volume", ` (to a new workspace "restored")`)
	add("detached", r.DetachedVolumes, "volume", " (berth volume ls)")
	add("restored", r.RestoredInstances, "instance", " that was deleted")
	var left []string
	for _, q := range r.Quarantined {
		left = append(left, cmp.Or(q.Name, q.Run)+" on "+cmp.Or(q.NodeName, q.Node))
	}
	add("quarantined", left, "container", " (still running, GPUs not allocated)")
	return lines
}

// joinLimited joins the first names of a long list.
func joinLimited(names []string) string {
	const most = 20
	if len(names) > most {
		return strings.Join(names[:most], ", ") + fmt.Sprintf(" and %d more", len(names)-most)
	}
	return strings.Join(names, ", ")
}

func ClockCommand(a *cli.App) *cobra.Command {
	reset := &cobra.Command{
		Use:   "reset",
		Short: "Set the cluster's time back to the leader's clock",
		Long: `The cluster's time never goes back by itself. If a leader's clock was ahead, the
cluster's time stands still until real time has caught up, and berth status shows a
warning. After you have corrected the clock, this command sets the cluster's time to
the leader's clock.

No run is ended. Costs already charged to future days stay there, and deletion times
that were set in the meantime aren't corrected.`,
		Example: `  berth cluster clock reset`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			r, err := cl.ResetClock(c.Context())
			if err != nil {
				return err
			}
			switch {
			case a.IsMachineReadable():
				return a.WriteDocument(r)
			case r.Reset:
				a.PrintLine("cluster time set to %s; it was %s", quantity.FormatTimeAndAge(r.Now), r.Before.Format(time.RFC3339))
			default:
				a.PrintLine("nothing was changed: the cluster's time isn't ahead of the leader's clock")
			}
			return nil
		}),
	}
	return a.Group("clock", "Manage the cluster's time", nil, nil, reset)
}
