package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	"berth/cluster"
)

// addressCheckInterval is how often berthd checks that the host still has its address.
const addressCheckInterval = 2 * time.Second

// watchAddress returns cluster.ErrRestart when the host's IP address changes. On startup, berthd then advertises the
// new address to other nodes and moves the published ports of running containers over to it.
func (p *components) watchAddress(ctx context.Context) error {
	// If tls_listen names a specific address and the host loses it, a restart would only fail.
	host, _, _ := net.SplitHostPort(p.config.TLSListen)
	if host != "" && !net.ParseIP(host).IsUnspecified() {
		return nil
	}

	source := &sourceAddress{config: p.config}
	last := findSourceAddress(source.destinations(), "")
	tick := time.Tick(addressCheckInterval)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}

		if last != "" && hasAddress(last) {
			continue
		}

		current := findSourceAddress(source.destinations(), "")
		isServer := p.daemon.Server != nil
		_, advertiseErr := cluster.AdvertiseAddress(p.config.TLSAdvertise, &net.TCPAddr{})
		if current == "" || (isServer && advertiseErr != nil) {
			continue // wait for a new address and, on a server, for the default route that it needs to start
		}

		// A server that isn't listening for other nodes doesn't need a restart.
		alone := isServer && p.daemon.Server.Address() == ""
		if current != last && !alone {
			return fmt.Errorf("%w: node address changed from %s to %s",
				cluster.ErrRestart, cmp.Or(last, "none"), current)
		}
		last = current
	}
}

// replaceLostAddress returns a function that replaces any address the host no longer has with current, the address
// now used for published ports. If current is a loopback address, nothing is replaced, because the network may just be
// down for the moment.
func replaceLostAddress(current string) func(string) string {
	return func(old string) string {
		ip := net.ParseIP(old)
		lost := ip != nil && !ip.IsLoopback() && !ip.IsUnspecified() && !hasAddress(old)
		if !lost || net.ParseIP(current).IsLoopback() {
			return old
		}
		return current
	}
}
