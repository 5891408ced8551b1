package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"berth/agent"
	"berth/cluster"
	"berth/cluster/eventlog"
	"berth/cluster/recovery"
	"berth/internal/config"
	"berth/internal/prompt"
	"berth/internal/words"
	"berth/model"
)

// restoreCommand returns berthd restore, which brings back a cluster that has lost all its servers.
func restoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore STORE", Short: "Restore a cluster from its backups after all servers are lost", Args: cobra.ExactArgs(1),
		Long: `Makes this machine the only server of the cluster in STORE. The machine is new, or a
worker of that cluster, which keeps its volumes and containers.

` + storeHelp + `

Nodes that don't connect within --wait count as lost. Their runs restart by their restart
policy, and each instance continues from its last backup at its next start. If workers have
survived, allow more time, and run berthd connect on them.

Without --take-over, the cluster only reads the bucket, so you can rehearse while the real
cluster runs. If berthd runs as a systemd unit, it is stopped and started again; else stop
berthd first and start it afterwards.`,
		Example: "  berthd restore https://s3.example.com/lab --key-file secret.key --take-over\n" +
			"  berthd restore /var/lib/berth/volumes/backups --key-file secret.key",
	}
	var o recovery.Options
	f := cmd.Flags()
	keyFile := f.String("key-file", "", "your copy of the cluster's secret.key")
	yes := f.BoolP("yes", "y", false, "don't ask for confirmation")
	f.StringVar(&o.Snapshot, "snapshot", "", "`id` of the snapshot; default: the newest")
	f.BoolVar(&o.TakeOver, "take-over", false, "become the owner of the bucket: the former owner stops making backups")
	f.BoolVar(&o.TrustBackups, "trust-backups", false, "let servers mount the backups of lost workers; not after a break-in")
	f.DurationVar(&o.Wait, "wait", recovery.DefaultWait, "time for the other nodes to connect")
	return withConfig(cmd, func(cmd *cobra.Command, c config.Config) (err error) {
		if *keyFile == "" {
			return errors.New("the key is missing: name your copy of the cluster's secret.key with --key-file")
		}
		if o.Key, err = os.ReadFile(*keyFile); err != nil {
			return err
		}
		if o.Source, err = recovery.OpenSource(f.Arg(0)); err != nil {
			return withoutCode(err)
		}
		o.Dir, o.BackupsDir, o.Name, o.Log = c.DataDir, agent.BackupsDir(c.DataDir), nodeName(c), slog.New(slog.DiscardHandler)
		o.Confirm = func(h *model.SnapshotHeader) error {
			describeRestore(cmd.OutOrStdout(), &o, h)
			console := prompt.Console{Stdin: cmd.InOrStdin(), Stderr: cmd.OutOrStdout(), Interrupted: cmd.Context().Done()}
			if !*yes && console.Confirm("Restore the cluster on this machine?") != nil {
				return errors.New("not confirmed, nothing was changed; use --yes to skip the question")
			}
			return nil
		}
		restore := func() error { return withoutCode(restoreStoppedHost(cmd, c, o)) }
		if usesUnit(cmd.Context(), c) {
			return withUnitStopped(cmd.Context(), restore)
		}
		if err = restore(); err == nil {
			cmd.Println("Start berthd now.")
		}
		return err
	})
}

func describeRestore(out io.Writer, o *recovery.Options, h *model.SnapshotHeader) {
	fmt.Fprintf(out, "Snapshot of cluster %s, taken %s (%s ago): %s, %s\n", h.Name, words.ExactTime(h.TakenAt),
		words.RoughDuration(time.Since(h.TakenAt)), words.Count(h.Contents.Instances, "instance"), words.Count(h.Contents.Nodes, "node"))
	fmt.Fprintf(out, "Nodes that don't connect within %s (--wait) count as lost, and their runs restart from backups.\n", words.Duration(o.Wait))
	switch {
	case !o.Source.IsBucket():
	case o.TakeOver:
		fmt.Fprintln(out, "This cluster takes over the bucket. If the former owner still runs, it stops making backups.")
	default:
		fmt.Fprintln(out, "This cluster only reads the bucket and makes no backups. Unless this is a rehearsal, add --take-over.")
	}
}

func restoreStoppedHost(cmd *cobra.Command, c config.Config, o recovery.Options) error {
	unlock, err := lockDataDir(c.DataDir)
	if err != nil {
		return fmt.Errorf("stop berthd first: %w", err)
	}
	defer unlock()
	if m, err := cluster.LoadMembership(c.DataDir); err == nil && m.IsAlone() {
		if err := checkOwnClusterEmpty(cmd.Context(), c, o.Log); err != nil {
			return fmt.Errorf("%w\nIf you don't need that cluster, move %s away", err, filepath.Join(c.DataDir, "raft"))
		}
	}
	movedTo, err := recovery.Restore(cmd.Context(), o)
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.OutOrStdout(), "Restored: this machine is the cluster's only server. Its old files are in %s.\n", movedTo)
	return errors.Join(eventlog.SetAside(c.EventsDir()), forgetDataVersion(c.DataDir))
}
