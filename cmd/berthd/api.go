package main

import (
	"fmt"
	"time"

	"berth/api"
	"berth/api/oidc"
	"berth/daemon"
)

// configureAPI sets the addresses and the logins of the API.
func (p *components) configureAPI(h *daemon.Host) error {
	c := p.config
	h.API.RequestsPerSecond, h.API.LocalURL, h.API.PublicURL = int(c.Limits.RequestsPerSecond), c.localURL(), c.publicURL()
	if p.daemon.Server == nil {
		if c.TLS.API || c.Proxy.URL != "" {
			p.log.Warn("tls.api and [proxy] have no effect on a worker: only servers serve the API to other hosts")
		}
		return nil
	}
	gateway, err := p.describeSSHGateway()
	if err != nil {
		return err
	}
	h.AddAddresses = func(s *api.ClusterStatus) {
		s.SSH = gateway
		s.Address, s.Authority = p.loginAddress()
	}
	if h.API.Proxy, err = c.Proxy.load(); err != nil {
		return err
	}
	if err := c.Auth.configure(&h.API); err != nil {
		return fmt.Errorf("[auth]: %w", err)
	}
	return nil
}

// loginAddress returns the values of api.ClusterStatus with which clients on other hosts reach this server.
func (p *components) loginAddress() (address, authority string) {
	if proxy := p.config.Proxy.address(); proxy != "" || !p.config.TLS.API {
		return proxy, ""
	}
	server := p.daemon.Server
	if address, authority = p.certificates.describeLogin(server.Address(), p.config.TLS.Domain); address != "" {
		return address, authority
	}
	return server.Address(), server.AuthorityHash()
}

// configure lets the API accept tokens of the identity provider, and lets browsers sign in there.
func (a *AuthConfig) configure(config *api.Config) error {
	if !a.isEnabled() {
		return nil
	}
	verifier, err := oidc.New(oidc.Config{
		Issuer: a.Issuer, JWKSFile: a.JWKSFile, Audience: a.Audience,
		UserClaim: a.UserClaim, WorkspaceClaim: a.WorkspaceClaim, RoleClaim: a.RoleClaim, AdminRole: a.AdminRole,
	})
	if err != nil {
		return err
	}
	config.TokenVerifier, config.KeyLifetime = verifier, time.Duration(a.KeyDays)*24*time.Hour
	config.ProviderHost = verifier.Host()
	if a.ClientID == "" {
		return nil
	}
	login, err := oidc.NewLogin(verifier, oidc.LoginConfig{ClientID: a.ClientID, SecretFile: a.ClientSecretFile, Scopes: a.Scopes})
	if err != nil {
		return err
	}
	config.LoginProvider = login
	return nil
}
