package config

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"

	"berth/model"
)

// LocalURL returns the address of the API for browsers on this host; nil: none.
func (c *Config) LocalURL() *url.URL {
	if c.HTTPListen == "" {
		return nil
	}
	return &url.URL{Scheme: "http", Host: c.HTTPListen}
}

// PublicURL returns the address of the API by its domain; nil: there is no domain.
func (c *Config) PublicURL() *url.URL {
	if proxy := c.Proxy.url(); proxy != nil && c.Proxy.Pages {
		return proxy
	}
	if c.TLS.Domain == "" {
		return nil
	}
	_, port, err := net.SplitHostPort(c.TLSAdvertise)
	if err != nil {
		_, port, _ = net.SplitHostPort(c.TLSListen) // validate has checked the address
	}
	if port == "443" {
		return &url.URL{Scheme: "https", Host: c.TLS.Domain}
	}
	return &url.URL{Scheme: "https", Host: net.JoinHostPort(c.TLS.Domain, port)}
}

// TLS opens the API to other hosts, at tls_listen.
type TLS struct {
	API         bool   `toml:"api" help:"serve the API at tls_listen for callers with an API key; servers only"`
	Certificate string `toml:"certificate" reload:"true" help:"certificate chain for the API (PEM), read again when the file changes; default: the cluster's own, which only berth's client can verify"`
	Key         string `toml:"key" reload:"true" help:"private key of the certificate (PEM)"`
	Domain      string `toml:"domain" help:"host name of the web page, such as gpu.lab; the pages of instances are at NAME.gpu.lab, so DNS and the certificate need gpu.lab and *.gpu.lab"`
}

// Limits limits the API's callers.
type Limits struct {
	RequestsPerSecond int64 `toml:"requests_per_second" reload:"true" help:"average requests per second of one API key; 0: no limit"`
	Connections       int64 `toml:"connections" hidden:"true" help:"open connections of callers with an API key or an SSH key, at each port; 0: no limit"`
}

// validateHTTPListen accepts loopback addresses only, because HTTP without TLS must not leave the
// host.
func validateHTTPListen(address string) error {
	if address == "" {
		return nil
	}
	ap, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("config: http_listen %q: want an address and a port, such as 127.0.0.1:7180: %w", address, err)
	}
	if !ap.Addr().IsLoopback() {
		return fmt.Errorf("config: http_listen %q: plain HTTP is served on loopback addresses only, such as 127.0.0.1:%d", address, ap.Port())
	}
	return nil
}

// validateListenPort accepts a port without an address, which means all addresses.
func validateListenPort(key, address string) error {
	if _, err := net.ResolveTCPAddr("tcp", address); err != nil && address != "" {
		return fmt.Errorf("config: %s %q: want [address]:port, such as :7181 or 10.0.0.5:7181: %w", key, address, err)
	}
	return nil
}

func (c *Config) validateAPIAccess() error {
	switch {
	case c.Limits.Connections < 0:
		return errors.New("config: limits.connections can't be negative; 0 means no limit")
	case c.Limits.RequestsPerSecond < 0:
		return errors.New("config: limits.requests_per_second can't be negative; 0 means no limit")
	case (c.TLS.Certificate == "") != (c.TLS.Key == ""):
		return errors.New("config: tls.certificate and tls.key need each other: set both or neither")
	case c.TLS.API && c.TLSListen == "":
		return errors.New("config: tls.api needs tls_listen, such as :7181")
	case c.TLS.Domain != "" && (c.TLS.Certificate == "" && len(c.ACME.Names) == 0 || model.ValidateDomain("tls.domain", c.TLS.Domain) != nil):
		return fmt.Errorf("config: tls.domain %q: "+
			"want a host name in lower case, such as gpu.lab, and tls.certificate or acme.names for gpu.lab and *.gpu.lab", c.TLS.Domain)
	case c.TLS.Certificate != "" && !c.TLS.API:
		return errors.New("config: tls.certificate has no effect without tls.api = true")
	}
	return nil
}
