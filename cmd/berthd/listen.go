package main

import (
	"log/slog"
	"net"
	"path/filepath"

	"berth/daemon"
	"berth/daemon/config"
	"berth/metrics"
)

// listeners holds berthd's local sockets and ports, and the metrics server.
type listeners struct {
	// control is the Unix socket for local admins. It needs no API key, and using it amounts to root access.
	control net.Listener

	// public holds the API socket and the loopback HTTP listeners. Any local user can connect, but needs an API key.
	public []net.Listener

	// metrics serves scrapes from other machines. It's nil unless metrics.listen is set.
	metrics *metrics.Server
}

// listen opens berthd's sockets and ports. If c asks for port 0, listen writes the port that the kernel chose back to
// c, because berthd advertises that address.
func listen(c *config.Config, log *slog.Logger) (_ *listeners, err error) {
	l := &listeners{}
	defer func() {
		if err != nil {
			l.close()
		}
	}()

	if l.control, err = listenControl(c.Socket); err != nil {
		return nil, err
	}

	socket, err := listenAPISocket(c.Socket)
	if err != nil {
		return nil, err
	}
	l.public = append(l.public, socket)
	warnRestrictedDir(filepath.Dir(c.Socket), log)

	if c.HTTPListen != "" {
		loopback, err := listenOrWait("http_listen", c.HTTPListen, log)
		if err != nil {
			return nil, err
		}
		l.public = append(l.public, loopback)
		c.HTTPListen = withBoundPort(c.HTTPListen, loopback)

		// Also listen on the IPv6 loopback address. That fails on a host without IPv6, which is fine.
		if ipv6Address := otherLoopback(c.HTTPListen); ipv6Address != "" {
			if ipv6Listener, err := listenOrWait("http_listen", ipv6Address, log); err == nil {
				l.public = append(l.public, ipv6Listener)
			}
		}
	}

	l.metrics, err = listenMetrics(c.Metrics, daemon.ComponentLog(log, "metrics"))
	return l, err
}

// withBoundPort replaces the port in address, which must be valid, with the port that l is bound to.
func withBoundPort(address string, l net.Listener) string {
	host, _, _ := net.SplitHostPort(address)
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return net.JoinHostPort(host, port)
}

// otherLoopback returns the IPv6 counterpart of an address on 127.0.0.1, or "" for any other address.
//
// berthd must listen on both. Browsers resolve the names of instances' web apps, such as nb.localhost, to both
// addresses and try IPv6 first. If the IPv6 port were free, another local user could take it and collect logins.
func otherLoopback(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host != "127.0.0.1" {
		return ""
	}
	return net.JoinHostPort("::1", port)
}

// close closes all listeners. It ignores errors, because some may already be closed.
func (l *listeners) close() {
	for _, listener := range append(l.public, l.control) {
		if listener != nil {
			_ = listener.Close()
		}
	}
	if l.metrics != nil {
		_ = l.metrics.Close()
	}
}
