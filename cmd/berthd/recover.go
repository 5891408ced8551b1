package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"berth/cluster"
	"berth/internal/config"
	"berth/internal/prompt"
	"berth/internal/words"
	"berth/model"
)

// recoverCommand returns berthd recover, which restores a cluster that has lost the majority of
// its servers.
func recoverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "recover", Short: "Continue with this server alone, after the majority of servers is lost for good", Args: cobra.NoArgs,
		Long: `A cluster without a majority of its servers can't change anything. If the majority is
lost for good, this command makes this server the only one of the cluster, with the
state in its data directory. Stop berthd first. The command shows the state and the
possible losses, and asks for confirmation.

The other servers stop if they start again with their old data, and say so in their
logs. To bring such a server back, run berthd rejoin there.

If a majority can still be started, start those servers instead: nothing is lost then.
The command refuses while berthd answers on another server of the cluster.`,
		Example: "  berthd recover\n  berthd recover --data-dir /var/lib/berth --yes",
	}
	yes := cmd.Flags().BoolP("yes", "y", false, "don't ask for confirmation")
	return withConfig(cmd, withReadableData(whileStopped(func(cmd *cobra.Command, cfg config.Config) (err error) {
		r, err := cluster.OpenRecovery(cfg.DataDir, "", newLog(cfg, cmd.ErrOrStderr()))
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, r.Close()) }()
		out := cmd.OutOrStdout()
		for _, line := range describeRecovery(r, cfg.DataDir) {
			fmt.Fprintln(out, line)
		}
		if r.IsOnlyVoter() {
			return errors.New("there is nothing to recover: this server is the only voter of its cluster. If berthd doesn't start, see its log")
		}
		if err := r.CheckOthersStopped(cmd.Context()); err != nil {
			return err
		}
		console := prompt.Console{Stdin: cmd.InOrStdin(), Stderr: out, Interrupted: cmd.Context().Done()}
		if !*yes && console.Confirm("Continue with this server alone?") != nil {
			return errors.New("not confirmed, nothing was changed; use --yes to skip the question")
		}
		if err := r.Recover(time.Now()); err != nil {
			return err
		}
		fmt.Fprintln(out, "This server is now the only one of its cluster: start berthd.")
		if r.View.Cluster().Bucket != nil {
			fmt.Fprintln(out, "It only reads the bucket until you run:", model.TakeOverCommand)
		}
		return nil
	})))
}

func describeRecovery(r *cluster.Recovery, dir string) []string {
	info, counts := r.View.Cluster(), r.View.Contents()
	lines := []string{
		fmt.Sprintf("%s has cluster %s (%s), incarnation %d, up to entry %d of term %d, of %s:",
			dir, info.Name, info.ID, info.Incarnation, r.Index, r.Term, words.ExactTime(r.View.At())),
		fmt.Sprintf("  workspaces %d, instances %d, live runs %d, nodes %d, volumes %d, spent %s",
			counts.Workspaces, counts.Instances, counts.LiveRuns, counts.Nodes, counts.Volumes, words.Money(counts.SpentMicroUSD)),
		fmt.Sprintf("Voters of the cluster, of which it needs %d:", len(r.Voters)/2+1),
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
	if r.Replaced != "" {
		lines = append(lines, "THE CLUSTER WAS RECOVERED ALREADY. Continue only if the recovered server is lost too: "+r.Replaced)
	}
	if !slices.Contains(r.Voters, r.RaftID) {
		lines = append(lines, "THIS SERVER IS NO VOTER: its state may be old. Recover from a voter if one is left.")
	}
	return append(lines,
		"If you continue, this server becomes the only one, and:",
		fmt.Sprintf("  - all changes after entry %d are lost, even acknowledged ones", r.Index),
		"  - the latest entries take effect, even unacknowledged ones",
		"  - the data of the other servers becomes useless: to bring one of them back, run berthd rejoin there",
		"  - containers go on; containers of lost runs stay in quarantine",
	)
}
