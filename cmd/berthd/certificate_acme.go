package main

import (
	"context"
	"os"
	"path/filepath"

	"berth/api/acme"
	"berth/daemon"
)

// openACME sets up the manager that obtains the API's certificates from an ACME CA such as Let's Encrypt, and loads the
// certificates already on disk. It does that only on a server with acme.names set. Workers don't need certificates, so
// on a worker it deletes any keys left over from when the node was a server.
func (p *components) openACME(ctx context.Context) error {
	dir := filepath.Join(p.config.DataDir, "acme")
	if p.daemon.Server == nil {
		if err := os.RemoveAll(dir); err != nil {
			p.log.Warn("failed to delete ACME keys left over from when this node was a server", "error", err)
		}
		return nil
	}
	if len(p.config.ACME.Names) == 0 {
		return nil
	}

	acmeConfig, err := p.config.ACME.Load()
	if err != nil {
		return err
	}

	acmeConfig.Dir = dir
	acmeConfig.AccountSeed = p.daemon.Server.ACMEAccountSeed()
	acmeConfig.Log = daemon.ComponentLog(p.log, "acme")

	manager, err := acme.New(ctx, acmeConfig)
	p.certificates.acme.Store(manager)
	return err
}

// runACME requests and renews certificates until ctx is done. ACME problems never stop berthd. They only make
// certificate requests fail, and "berth status" shows why.
func (p *components) runACME(ctx context.Context) error {
	manager := p.certificates.acme.Load()
	if manager == nil {
		return nil
	}
	if p.config.ACME.DNSCommand != "" {
		return manager.Run(ctx) // the operator's command answers the CA's challenges through DNS
	}

	// Without a DNS command, challenges are answered over HTTP.
	listener, err := listenOrWait("acme.http_listen", p.config.ACME.HTTPListen, p.log)
	if err != nil {
		p.log.Error("can't serve ACME challenges", "error", err)
		return manager.Run(ctx)
	}

	// Serve challenges in the background, and wait for that server to stop before returning.
	serverDone := make(chan struct{})
	defer func() { <-serverDone }()
	go func() {
		defer close(serverDone)
		if err := manager.Serve(ctx, listener); err != nil {
			p.log.Error("can't serve ACME challenges", "error", err)
		}
	}()

	return manager.Run(ctx)
}
