package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"berth/cluster"
	"berth/cluster/recovery"
	"berth/daemon/config"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/model/snapshotfile"
	"berth/state/format0"
)

// upgradeSteps is the short form of docs/operators/upgrade-format-0.md.
const upgradeSteps = `To upgrade, run these as root. Containers keep running.
  1. Stop berthd on the workers, if any:
       systemctl stop berthd.socket berthd
  2. On one server, while the old berthd is running:
       berth admin cluster snapshot save upgrade.snapshot
     If it has already stopped, first install and start commit ` + format0.Commit + ` again.
  3. Right away, stop berthd on all servers, as in step 1.
  4. Install this version on all nodes. Delete ssh_listen, mig_on_demand and events_dir
     from berthd.toml.
  5. On the server with the snapshot:
       berthd upgrade upgrade.snapshot && systemctl start berthd
  6. On the other servers, if any:
       berthd upgrade --rejoin && systemctl start berthd
  7. Start berthd on the workers. If you back up to a bucket:
       ` + model.TakeOverCommand + `
Details: docs/operators/upgrade-format-0.md`

// isFormat0 reports whether dir is the data directory of a server in format 0. A worker has no Raft log, and nothing
// else needs converting. It doesn't modify the directory.
func isFormat0(dir string) bool {
	v, err := readDataVersion(dir)
	if err != nil || v.ClusterVersion > format0.ClusterVersion || !cluster.HasLog(dir) {
		return false
	}
	return format0.IsRelease(v.Release) || cluster.HasFormat0Parts(dir)
}

// refuseFormat0 returns an error with the upgrade steps if the data directory is in format 0.
func refuseFormat0(dir string) error {
	if !isFormat0(dir) {
		return nil
	}

	joinState, err := cluster.LoadJoinState(dir)
	if err != nil {
		return err
	}
	if err := joinState.CheckUpgrade(); err != nil {
		return err
	}

	return fmt.Errorf("%s has the data of berthd %s, which must be upgraded from a snapshot (nothing was changed)\n%s",
		dir, format0.Commit, upgradeSteps)
}

// upgradeCommand returns the "berthd upgrade" command, the only one that accepts a data directory in format 0.
func upgradeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "upgrade {SNAPSHOT | --rejoin}",
		Short: "Upgrade a server from commit " + format0.Commit,
		Args:  cobra.MaximumNArgs(1),
		Long: "Replace this server's Raft log from commit " + format0.Commit + ` with the state in a snapshot
file. Old files are moved aside, not deleted. Later versions don't need this command.

` + upgradeSteps,
		Example: "  berthd upgrade upgrade.snapshot\n  berthd upgrade --rejoin",
	}
	rejoin := cmd.Flags().Bool("rejoin", false, "get the state from the server that was upgraded first")
	yes := cmd.Flags().BoolP("yes", "y", false, "skip the confirmation prompt")

	upgrade := whileStopped(func(cmd *cobra.Command, c config.Config) (err error) {
		var movedTo string
		if *rejoin {
			movedTo, err = upgradeByRejoin(cmd.Context(), c)
		} else {
			movedTo, err = upgradeFromFile(cmd, c, *yes)
		}
		if err != nil {
			return withoutCode(err)
		}

		fmt.Fprintf(cmd.OutOrStdout(), "Upgraded this server, and moved the old files to %s\nStart berthd to continue\n", movedTo)
		return forgetDataVersion(c.DataDir)
	})

	return withConfig(cmd, func(cmd *cobra.Command, c config.Config) error {
		if hasFile := cmd.Flags().NArg() == 1; hasFile == *rejoin {
			return message.Errorf("pass either a snapshot file or --rejoin").Advise("For the steps: `berthd upgrade --help`")
		}

		// An interrupted upgrade can leave the server without a log, which has nothing to lose.
		if cluster.HasLog(c.DataDir) && !isFormat0(c.DataDir) {
			return fmt.Errorf("nothing to upgrade: %s doesn't have the data of berthd %s", c.DataDir, format0.Commit)
		}
		return upgrade(cmd, c)
	})
}

// upgradeFromFile upgrades the first server, from the snapshot file in cmd's argument. Unless yes is set, it asks
// first, because an old file would roll the cluster back.
func upgradeFromFile(cmd *cobra.Command, c config.Config, yes bool) (movedTo string, err error) {
	file, err := os.Open(cmd.Flags().Arg(0))
	if err != nil {
		return "", fmt.Errorf("read snapshot: %w", err)
	}
	defer file.Close()

	h, err := snapshotfile.Verify(file)
	if err != nil {
		return "", err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return "", fmt.Errorf("read snapshot: %w", err)
	}

	fmt.Fprintf(cmd.OutOrStdout(), "Snapshot of cluster %s, taken %s (%s ago): %s, %s\nLater changes will be lost.\n",
		h.Name, words.ExactTime(h.TakenAt), words.RoughDuration(time.Since(h.TakenAt)),
		words.Count(h.Contents.Instances, "instance"), words.Count(h.Contents.Nodes, "node"))
	if !yes {
		if err := confirm(cmd, "Upgrade from this snapshot?"); err != nil {
			return "", err
		}
	}
	return recovery.Upgrade(cmd.Context(), c.DataDir, &h, file, slog.New(slog.DiscardHandler))
}

// upgradeByRejoin upgrades one of the other servers. It starts over with an empty log, which the first server fills.
func upgradeByRejoin(ctx context.Context, c config.Config) (movedTo string, err error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()

	joined, err := cluster.Rejoin(ctx, cluster.JoinConfig{
		Dir:       c.DataDir,
		Name:      nodeName(c),
		Listen:    c.TLSListen,
		Advertise: c.TLSAdvertise,
	})
	if err != nil {
		// Rejoin's advice is about "berthd rejoin", which doesn't accept this data directory.
		return "", message.Errorf("%s", message.Of(err).Brief()).
			Advise("Check that berthd is running on the server that was upgraded first, and try again")
	}
	return joined.MovedTo, nil
}
