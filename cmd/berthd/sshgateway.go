package main

import (
	"context"
	"fmt"
	"net"

	"berth/api/sshgateway"
	"berth/cluster"
	"berth/daemon"
	"berth/model"
)

// describeSSHGateway returns the address and the host key of this server's SSH gateway; nil: there is none.
func (p *components) describeSSHGateway() (*model.SSHGateway, error) {
	if p.config.SSHListen == "" {
		return nil, nil
	}
	listen, err := net.ResolveTCPAddr("tcp", p.config.SSHListen)
	if err != nil {
		return nil, fmt.Errorf("ssh_listen: %w", err)
	}
	host := p.config.TLSAdvertise
	if name, _, err := net.SplitHostPort(host); err == nil { // drop the port, which belongs to tls_listen
		host = name
	}
	address, err := cluster.AdvertiseAddress(host, listen)
	if err != nil {
		address = listen.String() // a host without a network
	}
	return &model.SSHGateway{Address: address, HostKey: sshgateway.Fingerprint(p.daemon.Server.SSHHostKey())}, nil
}

// serveSSH returns a service that runs the SSH gateway. A worker has no gateway, because it doesn't know the SSH
// keys of users.
func (p *components) serveSSH(listener net.Listener) func(context.Context) error {
	return func(ctx context.Context) error {
		if p.daemon.Server == nil {
			p.log.Warn("ignoring ssh_listen on a worker: only servers run the SSH gateway")
			return listener.Close()
		}
		gateway, err := sshgateway.New(sshgateway.Config{
			Instances: p.daemon.API, HostKey: p.daemon.Server.SSHHostKey(), MaxConnections: int(p.config.Limits.Connections), Log: daemon.ComponentLog(p.log, "ssh"),
		})
		if err != nil {
			return err
		}
		return gateway.Serve(ctx, listener)
	}
}
