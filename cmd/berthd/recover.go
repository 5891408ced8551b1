package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"berth/cluster"
	"berth/daemon/config"
	"berth/internal/message"
	"berth/internal/prompt"
	"berth/internal/words"
	"berth/model"
)

// recoverCommand returns the "berthd recover" command, which revives a cluster that has lost a majority of its servers.
func recoverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover from permanent quorum loss using only this server",
		Args:  cobra.NoArgs,
		Long: `Make this server the cluster's only server, using the state in its data directory.
Use this only if a majority of servers is permanently lost. If you can still start a
majority, do that instead: it loses no data.

Stop berthd first. The command shows what could be lost and asks for confirmation.
It won't run while berthd is responding on another server.

If the other servers come back with their old data, they log an error and stop.
Run berthd rejoin on each one to add it back.`,
		Example: "  berthd recover\n  berthd recover --data-dir /var/lib/berth --yes",
	}
	yes := cmd.Flags().BoolP("yes", "y", false, "skip the confirmation prompt")

	run := func(cmd *cobra.Command, cfg config.Config) error { return recoverCluster(cmd, cfg, *yes) }
	return withConfig(cmd, withReadableData(whileStopped(run)))
}

// recoverCluster makes this server the cluster's only one. That can lose acknowledged changes, so it first shows what
// is at stake and, unless yes is set, asks for confirmation.
func recoverCluster(cmd *cobra.Command, cfg config.Config, yes bool) (err error) {
	r, err := cluster.OpenRecovery(cfg.DataDir, "" /* read the node ID from disk */, newLog(cfg, cmd.ErrOrStderr()))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()

	out := cmd.OutOrStdout()
	for _, line := range describeRecovery(r, cfg.DataDir) {
		fmt.Fprintln(out, line)
	}

	if r.IsOnlyVoter() {
		return message.Errorf("nothing to recover: this server is already the cluster's only voter").
			Advise("If berthd doesn't start, check its log")
	}
	if err := r.CheckOthersStopped(cmd.Context()); err != nil {
		return err
	}
	if !yes {
		if err := confirm(cmd, "Continue with only this server?"); err != nil {
			return err
		}
	}

	if err := r.Recover(time.Now()); err != nil {
		return err
	}

	fmt.Fprintln(out, "Recovered. This is now the cluster's only server; start berthd to continue")

	// After a recovery, the cluster doesn't write to its backup bucket until an admin takes ownership of it again.
	if bucket := r.View.Cluster().Bucket; bucket != nil {
		fmt.Fprintln(out, "The", bucket.Describe(), "is read-only until you run:", model.TakeOverCommand)
	}
	return nil
}

// confirm asks the user a yes-or-no question and returns an error unless the answer is yes.
func confirm(cmd *cobra.Command, question string) error {
	console := prompt.Console{Stdin: cmd.InOrStdin(), Stderr: cmd.OutOrStdout(), Interrupted: cmd.Context().Done()}
	if err := console.Confirm("%s", question); err != nil {
		return message.Errorf("aborted; nothing was changed").Advise("Use --yes to skip the prompt")
	}
	return nil
}

// describeRecovery returns lines that describe the state found in dir and what recovering from it would lose.
func describeRecovery(r *cluster.Recovery, dir string) []string {
	info := r.View.Cluster()
	counts := r.View.Contents()
	quorum := len(r.Voters)/2 + 1
	lines := []string{
		fmt.Sprintf("%s contains cluster %s (%s), incarnation %d, up to Raft index %d (term %d), as of %s:",
			dir, info.Name, info.ID, info.Incarnation, r.Index, r.Term, words.ExactTime(r.View.At())),
		fmt.Sprintf("  workspaces: %d, instances: %d, active runs: %d, nodes: %d, volumes: %d, spend: %s",
			counts.Workspaces, counts.Instances, counts.LiveRuns, counts.Nodes, counts.Volumes,
			words.Money(counts.SpentMicroUSD)),
		fmt.Sprintf("Voters (%d needed for quorum):", quorum),
	}

	for _, id := range r.Voters {
		name := "unknown name"
		if n := r.View.Node(cluster.NodeOf(id)); n != nil {
			name = n.Name
		}
		if id == r.RaftID {
			name += ", this server"
		}
		lines = append(lines, fmt.Sprintf("  %s (%s)", id, name))
	}

	if r.IsOnlyVoter() {
		return lines
	}

	if r.Replaced != "" { // an earlier recovery on another server replaced this one
		lines = append(lines,
			"WARNING: this cluster was already recovered. Continue only if the recovered server is also lost: "+
				r.Replaced)
	}
	if !slices.Contains(r.Voters, r.RaftID) {
		lines = append(lines,
			"WARNING: this server isn't a voter, so its state may be stale. Recover from a voter if you still have one.")
	}

	return append(lines,
		"If you continue, this becomes the only server, and:",
		fmt.Sprintf("  - all changes after index %d are lost, even if they were acknowledged", r.Index),
		"  - the latest log entries are applied, even if they were never acknowledged",
		"  - the other servers' cluster state becomes invalid; run berthd rejoin on each one to add it back",
		"  - containers keep running; any that aren't in the recovered state are quarantined",
	)
}
