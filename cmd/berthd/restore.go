package main

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"berth/agent"
	"berth/cluster"
	"berth/cluster/recovery"
	"berth/daemon/config"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// restoreCommand returns the "berthd restore" command, which brings back a cluster that has lost all its servers.
func restoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore [STORE]",
		Short: "Restore a cluster from backups after losing all servers",
		Args:  cobra.MaximumNArgs(1),
		Long: `Restore the cluster in STORE, with this machine as its only server. Use a new machine
or one of the cluster's workers, which keeps its volumes and containers.

` + storeHelp + `
The default is backups.dir in berthd.toml.

Nodes that don't connect within --wait are considered lost. Their runs restart according
to their restart policy, and instances resume from their last backup on their next start.
If any workers survived, increase --wait and run berthd connect on each one.

Without --take-over, a bucket or backup directory is read-only, so you can test a restore
while the real cluster is running.

Under systemd, berthd restarts automatically. Otherwise, stop it first and start it
afterward.`,
		Example: "  berthd restore https://s3.example.com/lab --key-file secret.key --take-over\n" +
			"  berthd restore /var/lib/berth/volumes/backups --key-file secret.key",
	}

	var opts recovery.Options
	flags := cmd.Flags()
	keyFile := flags.String("key-file", "", "path to your saved copy of the cluster's secret.key")
	yes := flags.BoolP("yes", "y", false, "skip the confirmation prompt")
	flags.StringVar(&opts.Snapshot, "snapshot", "", "snapshot `ID` (default: the latest)")
	flags.BoolVar(&opts.TakeOver, "take-over", false,
		"take ownership of the bucket or backup directory (the previous owner stops backing up)")
	flags.BoolVar(&opts.TrustBackups, "trust-backups", false,
		"allow servers to mount volumes backed up from workers (unsafe after a breach)")
	flags.DurationVar(&opts.Wait, "wait", recovery.DefaultWait, "how long to wait for the other nodes to connect")

	return withConfig(cmd, withReadableData(func(cmd *cobra.Command, c config.Config) (err error) {
		if *keyFile == "" {
			return message.Errorf("--key-file is required").Advise("Pass your saved copy of the cluster's secret.key")
		}
		if opts.Key, err = os.ReadFile(*keyFile); err != nil {
			return err
		}

		store := cmp.Or(flags.Arg(0), c.Backups.Dir)
		if store == "" {
			return message.Errorf("no backup store given").
				Advise("Pass a bucket URL or a directory, or set backups.dir in berthd.toml")
		}
		if opts.Source, err = recovery.OpenSource(store); err != nil {
			return withoutCode(err)
		}

		opts.Dir = c.DataDir
		opts.BackupsDir = agent.BackupsDir(c.DataDir)
		opts.Name = nodeName(c)
		opts.Log = slog.New(slog.DiscardHandler)
		opts.Confirm = func(h *model.SnapshotHeader) error {
			describeRestore(cmd.OutOrStdout(), &opts, h)
			if *yes {
				return nil
			}
			return confirm(cmd, "Restore the cluster on this machine?")
		}

		// If berthd is running under systemd, stop it for the restore and start it again afterward.
		restore := func() error { return withoutCode(restoreStoppedNode(cmd, c, opts)) }
		if usesUnit(cmd.Context(), c) {
			return withUnitStopped(cmd.Context(), restore)
		}
		if err := restore(); err != nil {
			return err
		}
		cmd.Println("Start berthd to continue")
		return nil
	}))
}

// describeRestore prints which snapshot is about to be restored and what the consequences are.
func describeRestore(out io.Writer, o *recovery.Options, h *model.SnapshotHeader) {
	fmt.Fprintf(out, "Snapshot of cluster %s, taken %s (%s ago): %s, %s\n",
		h.Name, words.ExactTime(h.TakenAt), words.RoughDuration(time.Since(h.TakenAt)),
		words.Count(h.Contents.Instances, "instance"), words.Count(h.Contents.Nodes, "node"))
	fmt.Fprintf(out,
		"Nodes that don't connect within %s (--wait) are considered lost, and their runs restart from backups.\n",
		words.Duration(o.Wait))

	// Only one cluster at a time, the owner, can write to a bucket or a backup directory. Other stores have no owner,
	// so there is nothing to take over.
	if !o.Source.HasOwner() {
		return
	}

	store := "bucket"
	if !o.Source.IsBucket() {
		store = "backup directory"
	}
	if o.TakeOver {
		fmt.Fprintf(out,
			"This cluster will take over the %s. If the previous owner is still running, it will stop backing up.\n",
			store)
	} else {
		fmt.Fprintf(out,
			"The %s will be read-only, so no new backups will be made. Add --take-over unless this is a test.\n",
			store)
	}
}

// restoreStoppedNode restores the cluster into the data directory. It fails if berthd is running.
func restoreStoppedNode(cmd *cobra.Command, c config.Config, o recovery.Options) error {
	unlock, err := openStoppedDataDir(cmd, c)
	if err != nil {
		return err
	}
	defer unlock()

	// The restore replaces this machine's own single-node cluster, so refuse if that holds instances or volumes.
	joinState, err := cluster.LoadJoinState(c.DataDir)
	if err == nil && joinState.IsAlone() {
		if err := checkOwnClusterEmpty(cmd.Context(), c, o.Log); err != nil {
			return message.Errorf("%w", err).
				Advise("If you don't need that cluster, move %s elsewhere", filepath.Join(c.DataDir, "raft"))
		}
	}

	movedTo, err := recovery.Restore(cmd.Context(), o)
	if err != nil {
		return err
	}

	fmt.Fprintf(cmd.OutOrStdout(),
		"Restored the cluster with this machine as its only server\nMoved the old files to %s\n", movedTo)
	return forgetDataVersion(c.DataDir)
}
