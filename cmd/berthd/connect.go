package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"berth/cluster"
	"berth/internal/config"
)

// connectCommand returns berthd connect, which tells a host where the servers of its cluster are.
func connectCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "connect ADDRESS...", Short: "Tell this node the new address of a server of its cluster", Args: cobra.MinimumNArgs(1),
		Long: `Tells this node where a server of its cluster is, after the addresses of all servers that
the node knows have changed. ADDRESS is a DNS name or an IP address, by default with port
7181. The node learns the other addresses from that server. berthd and the containers
go on, and the node keeps all its data.

With a DNS name for the servers (berth admin cluster set --server-addresses), nodes don't need
this command.`,
		Example: "  berthd connect 10.1.0.1\n  berthd connect berth.example.org:7181",
	}
	return withConfig(cmd, func(cmd *cobra.Command, cfg config.Config) error {
		probes, err := cluster.Connect(cmd.Context(), cfg.DataDir, cmd.Flags().Args())
		for _, p := range probes {
			fmt.Fprintln(cmd.OutOrStdout(), p)
		}
		if err == nil {
			fmt.Fprintln(cmd.OutOrStdout(), "berthd connects there within some seconds: berth status shows the result.")
		}
		return err
	})
}
