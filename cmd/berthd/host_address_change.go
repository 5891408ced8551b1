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

// watchAddress runs until ctx is done or the host's IP address changes, in which case it returns cluster.ErrRestart.
// The restarted berthd advertises the new address to other nodes and moves running containers' published ports to it.
func (p *components) watchAddress(ctx context.Context) error {
	// Don't watch if tls_listen names a specific address. If the host lost that address, a restart would only fail.
	host, _, _ := net.SplitHostPort(p.config.TLSListen)
	if host != "" && !net.ParseIP(host).IsUnspecified() {
		return nil
	}

	// The host's address is the source address of its outgoing connections. It's "" if there is none.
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

		// The host has lost its address, or never had one. Wait until it has a new one.
		current := findSourceAddress(source.destinations(), "")
		isServer := p.daemon.Server != nil
		_, advertiseErr := cluster.AdvertiseAddress(p.config.TLSAdvertise, &net.TCPAddr{})
		if current == "" {
			continue
		}
		if isServer && advertiseErr != nil {
			// A server can't start without an address to advertise, which may require a default route. Wait for that.
			continue
		}

		// Restart if the address changed, unless this is a server that isn't listening for other nodes.
		standalone := isServer && p.daemon.Server.Address() == ""
		if current != last && !standalone {
			return fmt.Errorf("%w: node address changed from %s to %s",
				cluster.ErrRestart, cmp.Or(last, "none"), current)
		}
		last = current
	}
}

// replaceLostAddress returns a function that maps the address of an existing published port to the address it should
// have now. An address that the host no longer has maps to current, and any other address is kept. If current is a
// loopback address, nothing is replaced, because the network may just be down for the moment.
func replaceLostAddress(current string) func(string) string {
	return func(published string) string {
		ip := net.ParseIP(published)
		canBeLost := ip != nil && !ip.IsLoopback() && !ip.IsUnspecified()
		lost := canBeLost && !hasAddress(published)
		if lost && !net.ParseIP(current).IsLoopback() {
			return current
		}
		return published
	}
}
