package main

import (
	"context"
	"log/slog"
	"net/netip"

	"berth/cluster"
	"berth/daemon/config"
	"berth/model"
	"berth/runtime/network"
)

// openNetworks prepares container networking. If networking can't work on this host, berthd starts anyway, and the
// reason appears in the log and in the node's readiness.
func openNetworks(ctx context.Context, c config.Config, log *slog.Logger) (*network.Networks, error) {
	netConfig := c.ContainerNetwork(log)

	// List the servers, so that an automatically chosen container subnet avoids their addresses.
	joinState, _ := cluster.LoadJoinState(c.DataDir) // daemon.Open reports a corrupt file
	for _, server := range joinState.Servers {
		if address, err := netip.ParseAddrPort(server.Address); err == nil {
			netConfig.Servers = append(netConfig.Servers, address.Addr())
		}
	}

	networks, err := network.New(netConfig)
	if err != nil {
		return nil, err
	}

	warnings, err := networks.Check(ctx)
	if err != nil {
		log.Warn("container networking is unavailable on this node", "error", err)
	}
	for _, w := range warnings {
		log.Warn("container network problem", "warning", w)
	}
	return networks, nil
}

// findInterfaces returns the network interface that has gangAddress, the address that this node uses for gangs
// (multi-node jobs). If the host has a faster interface, it returns that one too.
func findInterfaces(gangAddress string) (used, faster model.NetworkInterface, err error) {
	address, _ := netip.ParseAddr(gangAddress) // without a gang address, no interface is found
	u, f, err := network.FindInterfaces(address)
	return model.NetworkInterface(u), model.NetworkInterface(f), err
}
