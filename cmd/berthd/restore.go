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
	"berth/internal/prompt"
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
	var o recovery.Options
	f := cmd.Flags()
	keyFile := f.String("key-file", "", "path to your saved copy of the cluster's secret.key")
	yes := f.BoolP("yes", "y", false, "skip the confirmation prompt")
	f.StringVar(&o.Snapshot, "snapshot", "", "snapshot `ID` (default: the latest)")
	f.BoolVar(&o.TakeOver, "take-over", false, "take ownership of the bucket or backup directory (the previous owner stops backing up)")
	f.BoolVar(&o.TrustBackups, "trust-backups", false, "allow servers to mount volumes backed up from workers (unsafe after a breach)")
	f.DurationVar(&o.Wait, "wait", recovery.DefaultWait, "how long to wait for the other nodes to connect")
	return withConfig(cmd, func(cmd *cobra.Command, c config.Config) (err error) {
		if *keyFile == "" {
			return message.Errorf("--key-file is required").Advise("Pass your saved copy of the cluster's secret.key")
		}
		if o.Key, err = os.ReadFile(*keyFile); err != nil {
			return err
		}
		store := cmp.Or(f.Arg(0), c.Backups.Dir)
		if store == "" {
			return message.Errorf("no backup store given").Advise("Pass a bucket URL or a directory, or set backups.dir in berthd.toml")
		}
		if o.Source, err = recovery.OpenSource(store); err != nil {
			return withoutCode(err)
		}
		o.Dir, o.BackupsDir, o.Name, o.Log = c.DataDir, agent.BackupsDir(c.DataDir), nodeName(c), slog.New(slog.DiscardHandler)
		o.Confirm = func(h *model.SnapshotHeader) error {
			describeRestore(cmd.OutOrStdout(), &o, h)
			console := prompt.Console{
				Stdin:       cmd.InOrStdin(),
				Stderr:      cmd.OutOrStdout(),
				Interrupted: cmd.Context().Done(),
			}
			if !*yes && console.Confirm("Restore the cluster on this machine?") != nil {
				return message.Errorf("aborted; nothing was changed").Advise("Use --yes to skip the prompt")
			}
			return nil
		}
		restore := func() error { return withoutCode(restoreStoppedHost(cmd, c, o)) }
		if usesUnit(cmd.Context(), c) {
			return withUnitStopped(cmd.Context(), restore)
		}
		if err = restore(); err == nil {
			cmd.Println("Start berthd to continue")
		}
		return err
	})
}

// describeRestore prints which snapshot is about to be restored and what the consequences are.
func describeRestore(out io.Writer, o *recovery.Options, h *model.SnapshotHeader) {
	fmt.Fprintf(out, "Snapshot of cluster %s, taken %s (%s ago): %s, %s\n", h.Name, words.ExactTime(h.TakenAt),
		words.RoughDuration(time.Since(h.TakenAt)), words.Count(h.Contents.Instances, "instance"), words.Count(h.Contents.Nodes, "node"))
	fmt.Fprintf(out, "Nodes that don't connect within %s (--wait) are considered lost, and their runs restart from backups.\n", words.Duration(o.Wait))
	if !o.Source.HasOwner() {
		return
	}

	store := "bucket"
	if !o.Source.IsBucket() {
		store = "backup directory"
	}
	if o.TakeOver {
		fmt.Fprintf(out, "This cluster will take over the %s. If the previous owner is still running, it will stop backing up.\n", store)
	} else {
		fmt.Fprintf(out, "The %s will be read-only, so no new backups will be made. Add --take-over unless this is a test.\n", store)
	}
}

// restoreStoppedHost restores the cluster into the data directory. It fails if berthd is running.
func restoreStoppedHost(cmd *cobra.Command, c config.Config, o recovery.Options) error {
	unlock, err := lockDataDir(c.DataDir)
	if err != nil {
		return fmt.Errorf("berthd must be stopped first: %w", err)
	}
	defer unlock()

	if m, err := cluster.LoadJoinState(c.DataDir); err == nil && m.IsAlone() {
		if err := checkOwnClusterEmpty(cmd.Context(), c, o.Log); err != nil {
			return message.Errorf("%w", err).Advise("If you don't need that cluster, move %s elsewhere", filepath.Join(c.DataDir, "raft"))
		}
	}

	movedTo, err := recovery.Restore(cmd.Context(), o)
	if err != nil {
		return err
	}

	fmt.Fprintf(cmd.OutOrStdout(), "Restored the cluster with this machine as its only server\nMoved the old files to %s\n", movedTo)
	return forgetDataVersion(c.DataDir)
}
