package main

import (
	"fmt"

	"berth/api"
	"berth/daemon"
)

// configureAPI sets the API's rate limit and URLs and, on a server, its proxy and login methods.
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

// loginAddress returns the address and the CA hash that remote clients use to log in to this server.
// The hash is empty if clients don't need one.
func (p *components) loginAddress() (address, authority string) {
	proxy := p.config.Proxy.Address()
	if proxy != "" || !p.config.TLS.API {
		return proxy, ""
	}

	server := p.daemon.Server
	address, authority = p.certificates.describeLogin(server.Address(), p.config.TLS.Domain)
	if address != "" {
		return address, authority
	}

	// The API is served with the node's own certificate.
	return server.Address(), server.AuthorityHash()
}
