package config

import (
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"

	"berth/model"
	"berth/runtime/network"
)

// Network configures container networking. A gang is a job that spans several nodes, and gang traffic is the traffic
// between its containers.
type Network struct {
	Subnet         string   `toml:"subnet" help:"IPv4 subnet for containers (default: 10.89.0.0/16, or another subnet if that one is in use)"`
	Bridge         string   `toml:"bridge" hidden:"true" help:"container bridge name"`
	PortRange      string   `toml:"port_range" help:"node port range for published ports, as FIRST-LAST"`
	PublishAddress string   `toml:"publish_address" help:"address to publish ports on (default: 127.0.0.1 on a single node, otherwise the address other nodes use)"`
	GangAddress    string   `toml:"gang_address" help:"this node's IPv4 address for gang traffic (default: the address it uses to reach the servers)"`
	GangPort       int64    `toml:"gang_port" help:"UDP port for gang traffic (must match on all nodes)"`
	TransferMbit   int64    `toml:"transfer_mbit" reload:"true" help:"bandwidth limit for this node's backups, moves, images and file copies, in Mbit/s each way (0 for no limit)"`
	DNS            []string `toml:"dns" reload:"true" help:"DNS servers for containers, used if the node's resolv.conf only has a local stub"`
	Deny           []string `toml:"deny" reload:"true" help:"additional networks to block for containers, notifications and users' image pulls"`
	Allow          []string `toml:"allow" reload:"true" help:"networks to unblock for containers, e.g. part of network.deny, a Docker or libvirt network, or a VPN"`
	AllowRouting   bool     `toml:"allow_routing" reload:"true" help:"let this node route between its physical networks, even if berthd turned on IP forwarding"`
}

const maxTransferMbit = 1_000_000

func (c *Config) validateNetwork() error {
	// network.New is only called to validate its settings, so it needs no logger and the result is discarded.
	if _, err := network.New(c.ContainerNetwork(nil)); err != nil {
		return fmt.Errorf("config: %w", err)
	}

	if address := c.Network.PublishAddress; address != "" {
		if _, err := netip.ParseAddr(address); err != nil {
			return fmt.Errorf(
				"config: network.publish_address must be one of this node's IP addresses, e.g. 127.0.0.1 (got %q)",
				address)
		}
	}
	if address := c.Network.GangAddress; address != "" {
		if _, ok := model.ParseGangAddress(address); !ok {
			return fmt.Errorf(
				"config: network.gang_address must be an IPv4 address that other nodes can reach, e.g. 10.0.0.5 (got %q)",
				address)
		}
	}

	// Linux hands out ports 32768 and up as ephemeral ports, so another process might already be using one of those.
	if port := c.Network.GangPort; port < 1 || port > 32767 {
		return fmt.Errorf("config: network.gang_port must be between 1 and 32767 (got %d)", port)
	}
	if mbit := c.Network.TransferMbit; mbit < 0 || mbit > maxTransferMbit {
		return fmt.Errorf("config: network.transfer_mbit must be between 0 and %d (got %d)", maxTransferMbit, mbit)
	}

	_, err := c.Network.ParsePortRange()
	return err
}

// ParsePortRange returns the first and last port of the range for published ports.
func (n *Network) ParsePortRange() ([2]int, error) {
	firstText, lastText, _ := strings.Cut(n.PortRange, "-")
	first, firstErr := strconv.Atoi(firstText)
	last, lastErr := strconv.Atoi(lastText)
	inRange := 1024 <= first && first <= last && last <= 65535
	if firstErr != nil || lastErr != nil || !inRange {
		return [2]int{}, fmt.Errorf(
			"config: network.port_range must be FIRST-LAST between 1024 and 65535, e.g. 30000-32767 (got %q)",
			n.PortRange)
	}
	return [2]int{first, last}, nil
}

// NetworkDir returns the directory for the container network's persistent files.
func (c *Config) NetworkDir() string { return filepath.Join(c.DataDir, "network") }

// NetworkRunDir returns the directory for the container network's temporary runtime files.
func (c *Config) NetworkRunDir() string { return filepath.Join(c.RunDir, "net") }

// ContainerNetwork returns the configuration for package network.
func (c *Config) ContainerNetwork(log *slog.Logger) network.Config {
	return network.Config{
		Dir:      c.NetworkDir(),
		RunDir:   c.NetworkRunDir(),
		Bridge:   c.Network.Bridge,
		Subnet:   c.Network.Subnet,
		DNS:      c.Network.DNS,
		Deny:     c.Network.Deny,
		Allow:    c.Network.Allow,
		GangPort: int(c.Network.GangPort),
		Log:      log,

		AllowRouting: c.Network.AllowRouting,
	}
}
