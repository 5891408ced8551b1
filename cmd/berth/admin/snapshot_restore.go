package admin

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/internal/words"
	"berth/model"
)

func snapshotRestoreCommand(a *cli.App) *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore the cluster state from a snapshot",
		Long: `Restore the cluster state from a snapshot. All changes since the snapshot are undone,
including deletions. You'll see what will change before you confirm.

Volume data isn't touched, and containers keep running. Containers whose runs are in the
snapshot are reattached. The rest are quarantined, and their GPUs stay unavailable until you
reap or adopt them. To list them: berth admin node orphans

An empty cluster accepts any snapshot and takes on its identity. Other clusters accept only
their own snapshots. secret.key must contain the keys for the snapshot's secrets.`,
		Example: `  berth admin cluster snapshot restore berth.snapshot --dry-run
  berth admin cluster snapshot restore berth.snapshot --yes`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			// A restore undoes everything since the snapshot, so show what it would change unless --yes was given.
			if dryRun || !a.Yes {
				plan, err := sendSnapshot(c, a.Env, cl, args[0], true) // dry run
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

			done, err := sendSnapshot(c, a.Env, cl, args[0], false) // the real restore
			if err != nil {
				return err
			}
			return printRestoration(a, done)
		}),
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show what would change without restoring")
	return a.WithYesFlag(c)
}

func sendSnapshot(c *cobra.Command, env local.Env, cl *client.Client, file string, dryRun bool) (*model.RestoreResult, error) {
	f, err := openSnapshot(env, file)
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
		fmt.Sprintf("current state (index %d): %s", r.Index, contentsText(&r.Replaced))}

	if r.Applied {
		lines = []string{fmt.Sprintf("cluster %s restored to %s (index %d, incarnation %d): %s",
			h.Name, words.ExactTime(h.TakenAt), h.Index, r.Incarnation, contentsText(&h.Contents))}
	}

	add := func(label string, names []string, what, more string) {
		if len(names) > 0 {
			lines = append(lines, fmt.Sprintf("%s %s%s: %s", words.Count(len(names), what), label, more, joinLimited(names)))
		}
	}

	add("lost", r.LostWorkspaces, "workspace", "")
	add("lost", r.LostInstances, "instance", "")
	add("moved", r.LostVolumes, "volume", ` to new workspace "restored"`)
	add("detached", r.DetachedVolumes, "volume", " (see berth volume ls)")
	add("restored", r.RestoredInstances, "deleted instance", "")
	var left []string
	for _, q := range r.Quarantined {
		left = append(left, cmp.Or(q.Name, q.Run)+" on "+cmp.Or(q.NodeName, q.Node))
	}

	add("quarantined", left, "container", " (still running, GPUs unavailable)")
	return lines
}

// joinLimited joins names with commas. It cuts a long list short and says how many names it left out.
func joinLimited(names []string) string {
	const most = 20
	if len(names) > most {
		return strings.Join(names[:most], ", ") + fmt.Sprintf(" and %d more", len(names)-most)
	}
	return strings.Join(names, ", ")
}
