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
			// A restore undoes everything since the snapshot, so preview the changes first. --yes skips the preview,
			// unless --dry-run asks for it.
			if dryRun || !a.Yes {
				plan, err := sendSnapshot(c, a.Env, cl, args[0], true) // dry run
				if err != nil {
					return err
				}
				if dryRun {
					return printRestoreResult(a, plan)
				}
				err = a.ConfirmEffects(restoreSummary(plan), "Restore cluster %s?", plan.Snapshot.Name)
				if err != nil {
					return err
				}
			}

			result, err := sendSnapshot(c, a.Env, cl, args[0], false) // the real restore
			if err != nil {
				return err
			}
			return printRestoreResult(a, result)
		}),
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show what would change without restoring")
	return a.WithYesFlag(c)
}

// sendSnapshot uploads a snapshot file for the cluster to restore. If dryRun is set, the cluster only reports what
// would change.
func sendSnapshot(
	c *cobra.Command, env local.Env, cl *client.Client, file string, dryRun bool,
) (*model.RestoreResult, error) {
	f, err := openSnapshot(env, file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return cl.RestoreSnapshot(c.Context(), f, dryRun)
}

func printRestoreResult(a *cli.App, r *model.RestoreResult) error {
	if a.IsMachineReadable() {
		return a.WriteDocument(r)
	}
	for _, line := range restoreSummary(r) {
		a.PrintLine("%s", line)
	}
	return nil
}

// restoreSummary says what a restore would change, or has changed.
func restoreSummary(r *model.RestoreResult) []string {
	head := r.Snapshot
	takenAt := words.ExactTime(head.TakenAt)
	contents := contentsText(&head.Contents)

	var lines []string
	if r.Applied {
		lines = []string{
			fmt.Sprintf("cluster %s restored to %s (index %d, incarnation %d): %s",
				head.Name, takenAt, head.Index, r.Incarnation, contents),
		}
	} else {
		lines = []string{
			fmt.Sprintf("cluster %s will be restored to %s (index %d): %s", head.Name, takenAt, head.Index, contents),
			fmt.Sprintf("current state (index %d): %s", r.Index, contentsText(&r.Replaced)),
		}
	}

	// Containers whose runs aren't in the snapshot are quarantined: they keep running until reaped or adopted.
	var quarantined []string
	for _, q := range r.Quarantined {
		quarantined = append(quarantined, cmp.Or(q.Name, q.Run)+" on "+cmp.Or(q.NodeName, q.Node))
	}

	// add appends a line such as "2 instances lost: a, b", unless there are no names.
	add := func(names []string, noun, verb, detail string) {
		if len(names) == 0 {
			return
		}
		count := words.Count(len(names), noun)
		lines = append(lines, fmt.Sprintf("%s %s%s: %s", count, verb, detail, joinLimited(names)))
	}
	add(r.LostWorkspaces, "workspace", "lost", "")
	add(r.LostInstances, "instance", "lost", "")
	add(r.LostVolumes, "volume", "moved", ` to new workspace "restored"`)
	add(r.DetachedVolumes, "volume", "detached", " (see berth volume ls)")
	add(r.RestoredInstances, "deleted instance", "restored", "")
	add(r.TransferredVolumes, "volume", "left with a new owner",
		" (restored instances start empty; to give one back: berth transfer VOLUME --to USER)")
	add(quarantined, "container", "quarantined", " (still running, GPUs unavailable)")
	return lines
}

// joinLimited joins names with commas. It cuts a long list short and says how many names it left out.
func joinLimited(names []string) string {
	const limit = 20
	if len(names) > limit {
		return strings.Join(names[:limit], ", ") + fmt.Sprintf(" and %d more", len(names)-limit)
	}
	return strings.Join(names, ", ")
}
