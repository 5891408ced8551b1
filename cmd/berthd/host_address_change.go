package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	"berth/cluster"
)

// addressCheckInterval is the time between two checks whether the host still has its address.
const addressCheckInterval = 2 * time.Second

// watchAddress returns cluster.ErrRestart when the host has lost its IP address and has another. A restart helps, because
// at its start berthd chooses the address at which other nodes reach it, and moves the published ports of running
// containers.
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

		// A server whose port for other nodes is closed isn't restarted.
		alone := isServer && p.daemon.Server.Address() == ""
		if present != last && !alone {
			return fmt.Errorf("%w: node address changed from %s to %s", cluster.ErrRestart, cmp.Or(last, "none"), present)
		}
		last = present
	}
}

// replaceLostAddress returns a function that maps each address that the host has lost to present, the address for
// published ports. If present is the loopback address, nothing is replaced: the host may only be without a network for now.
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
