package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"berth/daemon/config"
)

// rejoinCommand returns the "berthd rejoin" command, which brings a node back into its cluster after berthd's own
// files were damaged.
func rejoinCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rejoin [ADDRESS]",
		Short: "Rejoin the cluster after this node's Raft log is corrupted or lost",
		Args:  cobra.MaximumNArgs(1),
		Long: `Rejoin the cluster after this node's Raft log, secret.key or cluster.json is corrupted
or lost, or after the cluster was recovered from another server. The node keeps its ID
and volumes, and containers keep running. Old files are moved aside, not deleted.
No join token is needed, because node.pem identifies the node.

ADDRESS is any other server, and is only needed if this node doesn't know of one. The
other servers must have a leader, which guarantees they have every acknowledged change.

Under systemd, berthd restarts automatically. Otherwise, stop it first and start it
afterward.`,
		Example: "  berthd rejoin\n  berthd rejoin 10.0.0.1:7181",
	}
	return withConfig(cmd, withReadableData(func(cmd *cobra.Command, cfg config.Config) error {
		joined, err := joinNode(cmd, cfg, "" /* no token */)
		if err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "Rejoined cluster %s as a %s, with the same ID, volumes and containers\n"+
			"Moved the old files to %s (safe to delete once berthd is healthy)\n",
			joined.Cluster, joined.Role, joined.MovedTo)
		return nil
	}))
}
