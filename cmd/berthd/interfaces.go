package main

import (
	"net/netip"

	"berth/agent/pathprobe"
	"berth/model"
	"berth/runtime/network"
)

// findInterfaces returns the interface with the gang address, and a faster interface.
func findInterfaces(gangAddress string) (used, faster model.NetworkInterface, err error) {
	address, _ := netip.ParseAddr(gangAddress) // without a gang address, no interface is found
	u, f, err := network.FindInterfaces(address)
	return model.NetworkInterface(u), model.NetworkInterface(f), err
}

func pathProbeHost(c Config) pathprobe.Host {
	return pathprobe.Host{
		GangPort: int(c.Network.GangPort), InNetNS: network.InNetNS,
		Route: func(from, to netip.Addr) (model.NetworkInterface, error) {
			i, err := network.FindRoute(from, to)
			return model.NetworkInterface(i), err
		},
	}
}
