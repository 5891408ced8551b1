package main

import (
	"net/netip"

	"berth/model"
	"berth/runtime/network"
)

// findInterfaces returns the interface with the gang address, and a faster interface.
func findInterfaces(gangAddress string) (used, faster model.NetworkInterface, err error) {
	address, _ := netip.ParseAddr(gangAddress) // without a gang address, no interface is found
	u, f, err := network.FindInterfaces(address)
	return model.NetworkInterface(u), model.NetworkInterface(f), err
}
