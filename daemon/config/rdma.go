package config

import (
	"fmt"

	"berth/agent/hostcheck"
	"berth/internal/message"
	"berth/model"
	"berth/runtime/rdma"
)

// RDMA configures access to this node's InfiniBand or RoCE devices for gangs, which are jobs that span several nodes.
type RDMA struct {
	Workspaces []string `toml:"workspaces" help:"IDs or slugs of workspaces whose gangs can use this node's InfiniBand or RoCE devices; RDMA traffic bypasses the firewall"`
	Devices    []string `toml:"devices" help:"RDMA devices that gangs can use, e.g. mlx5_0 (default: all with an active port)"`
}

func (c RDMA) validate() error {
	if len(c.Workspaces) > model.MaxShareWorkspaces {
		return fmt.Errorf("config: rdma.workspaces has %d entries (max %d)",
			len(c.Workspaces), model.MaxShareWorkspaces)
	}
	for _, name := range c.Workspaces {
		if model.ValidateSlug(name) != nil { // every ID is also a valid slug
			return message.Errorf("config: rdma.workspaces must list workspace IDs or slugs (got %q)", name).
				Advise("To list workspaces: `berth workspace ls`")
		}
	}
	return nil
}

// ForAgent returns the settings in the form that the node's agent uses, with a function that finds the RDMA devices.
func (c RDMA) ForAgent() hostcheck.RDMA {
	host := rdma.Host{Root: "/", Include: c.Devices}
	return hostcheck.RDMA{Workspaces: c.Workspaces, Find: host.Find}
}
