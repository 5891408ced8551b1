package admin

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/words"
	"berth/model"
)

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
containers (berth admin node orphans). The data of volumes isn't changed.

An empty cluster accepts any snapshot and takes over the snapshot's identity. Other
clusters accept only their own snapshots. secret.key must contain the keys that
decrypt the snapshot's secrets.`,
		Example: `  berth admin cluster snapshot restore berth.snapshot --dry-run
  berth admin cluster snapshot restore berth.snapshot --yes`,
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
	lines := []string{fmt.Sprintf("cluster %s will be restored to %s (index %d): %s", h.Name, words.ExactTime(h.TakenAt), h.Index, contentsText(&h.Contents)),
		fmt.Sprintf("current state at index %d: %s", r.Index, contentsText(&r.Replaced))}
	if r.Applied {
		lines = []string{fmt.Sprintf("cluster %s was restored to %s (index %d), incarnation %d: %s",
			h.Name, words.ExactTime(h.TakenAt), h.Index, r.Incarnation, contentsText(&h.Contents))}
	}
	add := func(label string, names []string, what, more string) {
		if len(names) > 0 {
			lines = append(lines, fmt.Sprintf("%s: %s%s: %s", label, words.Count(len(names), what), more, joinLimited(names)))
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
