package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"berth/internal/config"
)

// rejoinCommand returns berthd rejoin, which repairs the membership of a host after damage of berthd's own files.
func rejoinCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rejoin [ADDRESS]", Short: "Connect this node to its cluster again after its Raft log was damaged or lost", Args: cobra.MaximumNArgs(1),
		Long: `Connects this node to its cluster again after its Raft log, secret.key or cluster.json was
damaged or lost, or after a recovery of the cluster from another server. The node keeps
its id and its volumes, its containers go on, and nothing is deleted: the old files are
moved to a folder. The node needs no join token, because node.pem proves which node it is.

ADDRESS is any other server of the cluster, and is needed only if this node doesn't know
one. The other servers must have a leader: then they have everything that was ever
acknowledged. If berthd runs as a systemd unit, it is stopped and started again; else stop
berthd first and start it afterwards.`,
		Example: "  berthd rejoin\n  berthd rejoin 10.0.0.1:7181",
	}
	return withConfig(cmd, func(cmd *cobra.Command, cfg config.Config) error {
		joined, err := joinHost(cmd, cfg, "")
		if err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "This node is a %s of cluster %s again, with its id, volumes and containers.\n"+
			"Its old files are in %s and can be deleted when berthd works again.\n", joined.Role, joined.Cluster, joined.MovedTo)
		return nil
	})
}
