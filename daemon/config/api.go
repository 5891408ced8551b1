package config

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"

	"berth/internal/message"
	"berth/model"
)

// LocalURL returns the API's URL for browsers on this machine, or nil if http_listen is disabled.
func (c *Config) LocalURL() *url.URL {
	if c.HTTPListen == "" {
		return nil
	}
	return &url.URL{Scheme: "http", Host: c.HTTPListen}
}

// PublicURL returns the API's public URL, or nil if it has none. The host is the domain under which the web apps in
// users' containers are served, which comes from either proxy.url or tls.domain.
func (c *Config) PublicURL() *url.URL {
	if proxy := c.Proxy.url(); proxy != nil && c.Proxy.WebApps {
		return proxy
	}
	if c.TLS.Domain == "" {
		return nil
	}

	// Use the port in tls_advertise if it has one, and otherwise the port in tls_listen.
	_, port, err := net.SplitHostPort(c.TLSAdvertise)
	if err != nil {
		_, port, _ = net.SplitHostPort(c.TLSListen) // already checked by Validate
	}
	if port == "443" {
		return &url.URL{Scheme: "https", Host: c.TLS.Domain}
	}
	return &url.URL{Scheme: "https", Host: net.JoinHostPort(c.TLS.Domain, port)}
}

// TLS configures serving the API to other machines on tls_listen.
type TLS struct {
	API         bool   `toml:"api" help:"serve the API on tls_listen to clients with an API key (servers only)"`
	Certificate string `toml:"certificate" reload:"true" help:"API certificate chain (PEM), reloaded when the file changes (default: a cluster-issued certificate that only the berth CLI trusts)"`
	Key         string `toml:"key" reload:"true" help:"private key for the certificate (PEM)"`
	Domain      string `toml:"domain" help:"web UI host name, e.g. gpu.lab; web apps are served at NAME.gpu.lab, so DNS and the certificate must cover gpu.lab and *.gpu.lab"`
}

// Limits holds the rate and connection limits for API clients.
type Limits struct {
	RequestsPerSecond int64 `toml:"requests_per_second" reload:"true" help:"average requests per second allowed per API key (0 for no limit)"`
	Connections       int64 `toml:"connections" hidden:"true" help:"max open connections per port from clients with an API key (0 for no limit)"`
}

// validateHTTPListen only accepts loopback addresses, because unencrypted HTTP must not leave the host.
func validateHTTPListen(address string) error {
	if address == "" {
		return nil
	}

	addrPort, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("config: http_listen must be IP:PORT, e.g. 127.0.0.1:7180 (got %q): %w", address, err)
	}
	if !addrPort.Addr().IsLoopback() {
		return fmt.Errorf(
			"config: http_listen is unencrypted, so it must be a loopback address, e.g. 127.0.0.1:%d (got %q)",
			addrPort.Port(), address)
	}
	return nil
}

// validateListenPort checks an optional listen address. A port without a host means all interfaces.
func validateListenPort(key, address string) error {
	if address == "" {
		return nil
	}
	if _, err := net.ResolveTCPAddr("tcp", address); err != nil {
		return fmt.Errorf("config: %s must be [ADDRESS]:PORT, e.g. :7181 or 10.0.0.5:7181 (got %q): %w",
			key, address, err)
	}
	return nil
}

// validateAPIAccess checks the [limits] and [tls] settings.
func (c *Config) validateAPIAccess() error {
	hasCertificate := c.TLS.Certificate != "" || len(c.ACME.Names) > 0
	validDomain := model.ValidateDomain("tls.domain", c.TLS.Domain) == nil

	switch {
	case c.Limits.Connections < 0:
		return errors.New("config: limits.connections can't be negative (use 0 for no limit)")
	case c.Limits.RequestsPerSecond < 0:
		return errors.New("config: limits.requests_per_second can't be negative (use 0 for no limit)")
	case (c.TLS.Certificate == "") != (c.TLS.Key == ""):
		return errors.New("config: tls.certificate and tls.key must be set together")
	case c.TLS.API && c.TLSListen == "":
		return errors.New("config: tls.api requires tls_listen, e.g. :7181")
	case c.TLS.Domain != "" && (!hasCertificate || !validDomain):
		return message.Errorf("config: tls.domain must be a lowercase host name and requires a certificate (got %q)",
			c.TLS.Domain).
			Advise("Set tls.certificate or acme.names to cover the domain and its wildcard, e.g. gpu.lab and *.gpu.lab")
	case c.TLS.Domain != "" && c.PublicURL().Port() == "0":
		return errors.New("config: tls.domain requires a fixed port in tls_listen, e.g. :7181")
	case c.TLS.Certificate != "" && !c.TLS.API:
		return errors.New("config: tls.certificate requires tls.api = true")
	}
	return nil
}
