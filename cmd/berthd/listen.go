package main

import (
	"log/slog"
	"net"
	"path/filepath"

	"berth/daemon"
	"berth/daemon/config"
	"berth/metrics"
)

type listeners struct {
	control net.Listener    // the control socket
	public  []net.Listener  // the API socket and loopback HTTP: open to all users of this host, who need an API key
	metrics *metrics.Server // for scrapes by other hosts; nil: none
}

// listen opens berthd's sockets and ports. It replaces port 0 in c with the port that the kernel chose, because berthd
// advertises these addresses.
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
	warnClosedDir(filepath.Dir(c.Socket), log)
	if c.HTTPListen != "" {
		loopback, err := listenOrWait("http_listen", c.HTTPListen, log)
		if err != nil {
			return nil, err
		}

		l.public = append(l.public, loopback)
		c.HTTPListen = withBoundPort(c.HTTPListen, loopback)
		if other := otherLoopback(c.HTTPListen); other != "" {
			if loopback, err = listenOrWait("http_listen", other, log); err == nil { // fails on a host without IPv6
				l.public = append(l.public, loopback)
			}
		}
	}

	l.metrics, err = listenMetrics(c.Metrics, daemon.ComponentLog(log, "metrics"))
	return l, err
}

// withBoundPort returns a validated address with the port of its listener.
func withBoundPort(address string, l net.Listener) string {
	host, _, _ := net.SplitHostPort(address)
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return net.JoinHostPort(host, port)
}

// otherLoopback returns the IPv6 loopback address with the same port for an address at 127.0.0.1; empty: berthd
// needs no other address. Browsers resolve the names of the web pages of instances, such as nb.localhost, to both
// addresses, and try IPv6 first. On a free IPv6 address, another user of the host could collect the logins of visitors.
func otherLoopback(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host != "127.0.0.1" {
		return ""
	}
	return net.JoinHostPort("::1", port)
}

// close closes all listeners. Some of them may be closed already.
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
