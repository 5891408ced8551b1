package main

import (
	"context"
	"os"

	"berth/daemon/config"
	"berth/model"
	"berth/runtime/network"
)

// checkRouting says whether this node routes connections between its physical networks, and why.
func checkRouting(ctx context.Context, c config.Config) []model.Check {
	networks, err := network.New(c.ContainerNetwork(nil))
	if err != nil || os.Geteuid() != 0 {
		return nil // the configuration has been validated, and only root can list firewall rules
	}

	routing, err := networks.Routing(ctx)
	if err != nil {
		return []model.Check{{Name: "routing", Status: model.CheckWarn, Message: "can't check routing: " + err.Error()}}
	}

	const table = "nftables table " + network.RoutingTable
	check := model.Check{Name: "routing", Status: model.CheckOK}
	switch routing {
	case network.RoutingOff:
		check.Message = "when berthd enables IP forwarding, " + table + " will drop new connections between this " +
			"node's physical networks (unless network.allow_routing is set)"
	case network.RoutingBlocked:
		check.Message = "berthd turned on IP forwarding, so " + table + " drops new connections between this node's " +
			"physical networks (to allow them, set network.allow_routing and reload berthd)"
	case network.RoutingAllowed:
		check.Message = "network.allow_routing is set, so berth doesn't block routing between this node's physical networks"
	case network.RoutingLeftToHost:
		check.Message = "berthd didn't turn on IP forwarding, so it doesn't block routing between this node's physical networks"
	case network.RoutingRuleMissing:
		check.Status = model.CheckWarn
		check.Message = "berthd turned on IP forwarding and " + table + " is missing, so this node routes between its " +
			"physical networks"
		check.Fix = "systemctl restart berthd"
	}
	return []model.Check{check}
}
