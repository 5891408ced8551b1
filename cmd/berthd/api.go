package main

import (
	"fmt"

	"berth/api"
	"berth/daemon"
)

// configureAPI sets the addresses and the logins of the API.
func (p *components) configureAPI(h *daemon.Host) error {
	c := p.config
	h.API.RequestsPerSecond, h.API.LocalURL, h.API.PublicURL = int(c.Limits.RequestsPerSecond), c.LocalURL(), c.PublicURL()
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

// loginAddress returns the values of api.ClusterStatus with which clients on other hosts reach this server.
func (p *components) loginAddress() (address, authority string) {
	if proxy := p.config.Proxy.Address(); proxy != "" || !p.config.TLS.API {
		return proxy, ""
	}
	server := p.daemon.Server
	if address, authority = p.certificates.describeLogin(server.Address(), p.config.TLS.Domain); address != "" {
		return address, authority
	}
	return server.Address(), server.AuthorityHash()
}
