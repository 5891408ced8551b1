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

// Network configures the network of the containers.
type Network struct {
	Subnet         string   `toml:"subnet" help:"IPv4 network of the containers; empty: 10.89.0.0/16, or another one if this node uses these addresses"`
	Bridge         string   `toml:"bridge" hidden:"true" help:"name of the containers' bridge"`
	PortRange      string   `toml:"port_range" help:"ports of the node for published ports, first-last"`
	PublishAddress string   `toml:"publish_address" help:"address of this node for published ports; default: 127.0.0.1 on a single node, else the address that other nodes use"`
	GangAddress    string   `toml:"gang_address" help:"IPv4 address of this node for the traffic between the jobs of gangs; default: the address from which this node reaches the servers"`
	GangPort       int64    `toml:"gang_port" help:"UDP port for the traffic between the jobs of gangs, the same on all nodes"`
	DNS            []string `toml:"dns" reload:"true" help:"DNS servers of the containers; used if the node's resolv.conf has only a local stub"`
	Deny           []string `toml:"deny" reload:"true" help:"networks that containers, notifications and the image pulls of users can't reach, besides those that are always denied"`
	Allow          []string `toml:"allow" reload:"true" help:"networks that containers can reach as exceptions: in deny, of other programs on this node (Docker, libvirt), or of a VPN"`
}

func (c *Config) validateNetwork() error {
	if _, err := network.New(c.ContainerNetwork(nil)); err != nil {
		return fmt.Errorf("config: %w", err)
	}
	if _, err := netip.ParseAddr(c.Network.PublishAddress); err != nil && c.Network.PublishAddress != "" {
		return fmt.Errorf("config: network.publish_address %q: want an address of this node, such as 127.0.0.1", c.Network.PublishAddress)
	}
	if _, ok := model.ParseGangAddress(c.Network.GangAddress); !ok && c.Network.GangAddress != "" {
		return fmt.Errorf("config: network.gang_address %q: want an IPv4 address at which other nodes reach this node, such as 10.0.0.5", c.Network.GangAddress)
	}
	// Linux gives the ports from 32768 on to the connections of all programs.
	if port := c.Network.GangPort; port < 1 || port > 32767 {
		return fmt.Errorf("config: network.gang_port %d is outside 1 to 32767", port)
	}
	_, err := c.Network.ParsePortRange()
	return err
}

// ParsePortRange returns the first and the last host port for published ports.
func (n *Network) ParsePortRange() ([2]int, error) {
	first, last, _ := strings.Cut(n.PortRange, "-")
	from, err1 := strconv.Atoi(first)
	to, err2 := strconv.Atoi(last)
	if err1 != nil || err2 != nil || from < 1024 || to > 65535 || from > to {
		return [2]int{}, fmt.Errorf("config: network.port_range %q: want first-last between 1024 and 65535, such as 30000-32767", n.PortRange)
	}
	return [2]int{from, to}, nil
}

func (c *Config) NetworkDir() string    { return filepath.Join(c.DataDir, "network") }
func (c *Config) NetworkRunDir() string { return filepath.Join(c.RunDir, "net") }

// ContainerNetwork returns the settings of package network.
func (c *Config) ContainerNetwork(log *slog.Logger) network.Config {
	return network.Config{
		Dir: c.NetworkDir(), RunDir: c.NetworkRunDir(),
		Bridge: c.Network.Bridge, Subnet: c.Network.Subnet, DNS: c.Network.DNS, Deny: c.Network.Deny, Allow: c.Network.Allow,
		GangPort: int(c.Network.GangPort), Log: log,
	}
}
