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
	if host, _, _ := net.SplitHostPort(p.config.TLSListen); host != "" && !net.ParseIP(host).IsUnspecified() {
		return nil // tls_listen names a fixed address; if the host loses it, a restart would fail
	}

	hosts := &sourceAddress{config: p.config}
	last := findSourceAddress(hosts.destinations(), "")
	for tick := time.Tick(addressCheckInterval); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}

		if last != "" && hasAddress(last) {
			continue
		}

		present := findSourceAddress(hosts.destinations(), "")
		isServer := p.daemon.Server != nil
		_, advertiseErr := cluster.AdvertiseAddress(p.config.TLSAdvertise, &net.TCPAddr{})
		if present == "" || (isServer && advertiseErr != nil) {
			continue // a server can't start before it has a default route
		}

		// A server that isn't listening for other nodes doesn't need a restart.
		alone := isServer && p.daemon.Server.Address() == ""
		if present != last && !alone {
			return fmt.Errorf("%w: node address changed from %s to %s", cluster.ErrRestart, cmp.Or(last, "none"), present)
		}
		last = present
	}
}

// replaceLostAddress returns a function that replaces any address the host no longer has with current, the address
// now used for published ports. If current is a loopback address, nothing is replaced, because the network may just be
// down for the moment.
func replaceLostAddress(present string) func(string) string {
	return func(old string) string {
		ip := net.ParseIP(old)
		lost := ip != nil && !ip.IsLoopback() && !ip.IsUnspecified() && !hasAddress(old)
		if !lost || net.ParseIP(present).IsLoopback() {
			return old
		}
		return present
	}
}
