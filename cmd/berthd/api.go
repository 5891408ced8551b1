package main

import (
	"fmt"

	"berth/api"
	"berth/daemon"
)

// configureAPI fills in the API's rate limit and URLs in h. On a server, it also sets up the reverse proxy settings and
// the login methods. A worker needs neither, because it only forwards requests to the servers.
func (p *components) configureAPI(h *daemon.Host) error {
	c := p.config
	h.API.RequestsPerSecond = int(c.Limits.RequestsPerSecond)
	h.API.LocalURL = c.LocalURL()
	h.API.PublicURL = c.PublicURL()

	if p.daemon.Server == nil {
		if c.TLS.API || c.Proxy.URL != "" {
			p.log.Warn("ignoring tls.api and [proxy] on a worker: only servers expose the API")
		}
		return nil
	}

	// The cluster's status tells users how to log in from another machine.
	h.AddAddresses = func(s *api.ClusterStatus) {
		s.Address, s.Authority = p.loginAddress()
	}

	var err error
	if h.API.Proxy, err = c.Proxy.Load(); err != nil {
		return err
	}
	if err := c.Auth.Configure(&h.API); err != nil {
		return fmt.Errorf("[auth]: %w", err)
	}
	return nil
}

// loginAddress returns the address and the CA hash (--ca-hash) that remote clients pass to "berth login" for this
// server. The hash is empty if clients don't need one. Both are empty if the API isn't exposed to other machines.
func (p *components) loginAddress() (address, caHash string) {
	if proxyAddress := p.config.Proxy.Address(); proxyAddress != "" {
		return proxyAddress, ""
	}
	if !p.config.TLS.API {
		return "", ""
	}

	server := p.daemon.Server
	address, caHash = p.certificates.describeLogin(server.Address(), p.config.TLS.Domain)
	if address != "" {
		return address, caHash
	}

	// There is no certificate from the operator or from ACME, so the API is served with the node's own certificate.
	return server.Address(), server.AuthorityHash()
}
