package config

import (
	"fmt"

	"berth/agent/hostcheck"
	"berth/model"
	"berth/runtime/rdma"
)

// RDMA gives InfiniBand or RoCE devices to the members of gangs.
type RDMA struct {
	Workspaces []string `toml:"workspaces" help:"ids or slugs of the workspaces whose gangs get the InfiniBand or RoCE devices of this node; no firewall sees their traffic; empty: none"`
	Devices    []string `toml:"devices" help:"names of the devices that gangs get, such as mlx5_0; empty: all with an active port"`
}

func (c RDMA) validate() error {
	if len(c.Workspaces) > model.MaxShareWorkspaces {
		return fmt.Errorf("config: rdma.workspaces has %d entries; at most %d", len(c.Workspaces), model.MaxShareWorkspaces)
	}
	for _, name := range c.Workspaces {
		if model.ValidateSlug(name) != nil { // an id has the form of a slug
			return fmt.Errorf("config: rdma.workspaces %q: want the id or the slug of a workspace; berth workspace ls shows both", name)
		}
	}
	return nil
}

func (c RDMA) ForAgent() hostcheck.RDMA {
	return hostcheck.RDMA{Workspaces: c.Workspaces, Find: rdma.Host{Root: "/", Include: c.Devices}.Find}
}
