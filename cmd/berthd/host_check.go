package main

import (
	"encoding/json"
	"fmt"
	"net/netip"

	"github.com/spf13/cobra"

	"berth/daemon/config"
	"berth/internal/message"
	"berth/model"
	"berth/runtime/network"
)

// checkHostCommand returns the hidden command that "berth admin doctor" runs for the checks that need berthd's
// configuration or its drivers. It prints them as JSON, and works whether or not berthd is running.
func checkHostCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:    "check-host",
		Short:  "Report the configuration, data directory and firewall for berth admin doctor",
		Hidden: true,
		Args:   cobra.NoArgs,
	}
	addConfigFlags(cmd)
	peerFlags := cmd.Flags().StringArray("peer", nil, "IP address of another node")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var peers []netip.Addr
		for _, text := range *peerFlags {
			peer, err := netip.ParseAddr(text)
			if err != nil {
				return fmt.Errorf("invalid --peer: %w", err)
			}
			peers = append(peers, peer)
		}

		out := json.NewEncoder(cmd.OutOrStdout())
		c, err := configLoader(cmd)()
		if err != nil {
			return out.Encode([]model.Check{failedCheck("config", err, "edit "+config.DefaultFile)})
		}

		checks := checkDataLocation(c)
		checks = append(checks, checkDNS(c)...)
		checks = append(checks, checkRouting(cmd.Context(), c)...)
		checks = append(checks, checkFirewall(cmd.Context(), c, peers)...)
		return out.Encode(checks)
	}
	return cmd
}

// checkDNS returns a warning if containers can't resolve names. The doctor also learns of that problem through the
// API, but only if this node is a server and berthd is running.
func checkDNS(c config.Config) []model.Check {
	networks, err := network.New(c.ContainerNetwork(nil))
	if err != nil || !isInstalled(c) {
		return nil // a berthd that was started with flags may have other DNS servers than the config file
	}

	problem := networks.DNSProblem()
	if problem.Message == "" {
		return nil
	}
	return []model.Check{{Name: "dns", Status: model.CheckWarn, Message: problem.Brief(), Fix: problem.Advice}}
}

// failedCheck turns an error that keeps berthd from starting into a check.
func failedCheck(name string, err error, fix string) model.Check {
	return model.Check{
		Name:    name,
		Status:  model.CheckFail,
		Message: "berthd can't start: " + message.Of(err).Brief(),
		Fix:     fix,
	}
}
