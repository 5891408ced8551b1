package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"berth/cluster"
	"berth/daemon/config"
)

// connectCommand returns the "berthd connect" command, which tells a node where to find its cluster's servers.
func connectCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "connect ADDRESS...",
		Short: "Point this node at a server's new address",
		Args:  cobra.MinimumNArgs(1),
		Long: `Reconnect this node to the cluster after every server's address has changed.
ADDRESS is a DNS name or IP address (default port: 7181). The node learns the other
addresses from that server. berthd and containers keep running, and no data is lost.

You don't need this if the servers have a DNS name
(berth admin cluster set --server-addresses).`,
		Example: "  berthd connect 10.1.0.1\n  berthd connect berth.example.org:7181",
	}
	return withConfig(cmd, withReadableData(func(cmd *cobra.Command, cfg config.Config) error {
		// Print the result for each address even if the command fails.
		probes, err := cluster.Connect(cmd.Context(), cfg.DataDir, cmd.Flags().Args())
		for _, p := range probes {
			fmt.Fprintln(cmd.OutOrStdout(), p)
		}
		if err != nil {
			return err
		}

		fmt.Fprintln(cmd.OutOrStdout(), "berthd will connect in a few seconds\nTo check: berth status")
		return nil
	}))
}
