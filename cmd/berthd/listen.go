package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"time"

	"berth/api/access"
	"berth/daemon"
	"berth/internal/config"
	"berth/metrics"
	"berth/model"
)

type listeners struct {
	control net.Listener    // the control socket
	public  []net.Listener  // the API socket and loopback HTTP: open to all users of this host, who need an API key
	metrics *metrics.Server // for scrapes by other hosts; nil: none
	ssh     net.Listener    // the SSH gateway; nil: none
}

func listen(c config.Config, log *slog.Logger) (_ *listeners, err error) {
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
		if other := otherLoopback(c.HTTPListen); other != "" {
			if loopback, err = listenOrWait("http_listen", other, log); err == nil { // fails on a host without IPv6
				l.public = append(l.public, loopback)
			}
		}
	}
	if c.SSHListen != "" {
		if l.ssh, err = listenOrWait("ssh_listen", c.SSHListen, log); err != nil {
			return nil, err
		}
	}
	l.metrics, err = listenMetrics(c.Metrics, daemon.ComponentLog(log, "metrics"))
	return l, err
}

// otherLoopback returns the IPv6 loopback address with the same port for an address at 127.0.0.1; empty: berthd
// needs no other address. Browsers resolve the names of the web pages of instances, such as nb.localhost, to both
// addresses, and try IPv6 first. On a free IPv6 address, another user of the host could collect the logins of visitors.
func otherLoopback(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host != "127.0.0.1" || port == "0" {
		return ""
	}
	return net.JoinHostPort("::1", port)
}

// listenOrWait listens on the address of a configuration key. If another program uses the address, listenOrWait returns
// at once with a listener that keeps trying.
func listenOrWait(key, address string, log *slog.Logger) (net.Listener, error) {
	l, isLate, err := listenLate(address, time.Tick(5*time.Second))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	if isLate {
		log.Warn("another program, perhaps another berthd, uses the address in "+key+"; berthd answers there as soon as the address is free", "address", address)
	}
	return l, nil
}

// listenMetrics returns nil if the configuration has no address for scrapes.
func listenMetrics(c config.Metrics, log *slog.Logger) (*metrics.Server, error) {
	if c.Listen == "" {
		return nil, nil
	}
	config, err := loadMetrics(c)
	if err != nil {
		return nil, err
	}
	config.Log = log
	return metrics.Listen(config)
}

// loadMetrics reads the files that the settings name.
func loadMetrics(m config.Metrics) (c metrics.ServerConfig, err error) {
	c = metrics.ServerConfig{Address: m.Listen, BearerFile: m.BearerFile}
	if m.TLSCert != "" {
		if c.Certificate, err = loadCertificate(m.TLSCert, m.TLSKey); err != nil {
			return c, fmt.Errorf("metrics.tls_cert, tls_key: %w", err)
		}
	}
	if m.BearerFile != "" {
		if _, err := metrics.ReadToken(m.BearerFile); err != nil {
			return c, fmt.Errorf("metrics.bearer_file: %w", err)
		}
	}
	return c, nil
}

// close closes all listeners. Some of them may be closed already.
func (l *listeners) close() {
	for _, listener := range append(l.public, l.control, l.ssh) {
		if listener != nil {
			_ = listener.Close()
		}
	}
	if l.metrics != nil {
		_ = l.metrics.Close()
	}
}

// identifyCaller returns an http.Server.ConnContext that finds out which user of this host
// has opened a connection to the control socket.
func identifyCaller(log *slog.Logger) func(context.Context, net.Conn) context.Context {
	return func(ctx context.Context, conn net.Conn) context.Context {
		caller, err := readSocketPeer(conn)
		switch {
		case err != nil:
			log.Warn("the user of a connection to the control socket is unknown", "error", err)
			return ctx
		case !caller.allowed:
			return access.WithAuthError(ctx, model.Errorf(model.CodeDenied,
				"user %s may not use the control socket, which gives the rights of root: %s", caller.name, model.LoginAdvice(caller.name)))
		}
		return access.WithPrincipal(ctx, access.Principal{User: caller.name, Role: model.RoleClusterAdmin})
	}
}
