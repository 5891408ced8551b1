package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"berth/api/access"
	"berth/cluster/trust"
	"berth/internal/message"
)

// Proxy describes a reverse proxy in front of berthd. Clients go through it to reach the API, the web UI, and the web
// apps in users' containers, such as Jupyter.
type Proxy struct {
	URL        string `toml:"url" help:"berth's public URL behind a reverse proxy, e.g. https://gpu.example.com (servers only)"`
	SecretFile string `toml:"secret_file" help:"file with the secret that the proxy sends in the X-Berth-Proxy-Secret header (at least 32 characters)"`
	WebApps    bool   `toml:"web_apps" help:"serve web apps at NAME.gpu.example.com; DNS, the certificate and the proxy must also cover *.gpu.example.com"`
}

// minProxySecretLen is the minimum length of the proxy's secret.
const minProxySecretLen = 32

// url returns the proxy's URL in the form that browsers send in the Origin header, or nil if it's unset or invalid.
func (p *Proxy) url() *url.URL {
	u, err := url.Parse(strings.ToLower(p.URL))
	if err != nil || u.Hostname() == "" {
		return nil
	}

	// Accept nothing but https://HOST[:PORT], with an optional trailing slash.
	if strings.TrimSuffix(u.String(), "/") != "https://"+u.Host {
		return nil
	}
	return &url.URL{Scheme: u.Scheme, Host: strings.TrimSuffix(u.Host, ":443")}
}

// Address returns the proxy's host and port, or "" if there is no proxy.
func (p *Proxy) Address() string {
	u := p.url()
	if u == nil {
		return ""
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
}

func (c *Config) validateProxy() error {
	p := &c.Proxy
	if (p.URL == "") != (p.SecretFile == "") {
		return errors.New("config: proxy.url and proxy.secret_file must be set together")
	}
	if p.URL == "" {
		return nil
	}

	u := p.url()
	switch {
	case u == nil || strings.Contains(u.Hostname(), ":"): // a host name with a colon is an IPv6 address
		return fmt.Errorf("config: proxy.url must be https://HOST with no path, e.g. https://gpu.example.com (got %q)",
			p.URL)
	case p.WebApps && net.ParseIP(u.Hostname()) != nil:
		return message.Errorf("config: proxy.url needs a host name to serve web apps (got %q)", p.URL).
			Advise("Use a host name, or set proxy.web_apps = false")
	case p.WebApps && c.TLS.Domain != "":
		return message.Errorf("config: tls.domain and proxy.url can't both serve web apps").
			Advise("Remove tls.domain, or set proxy.web_apps = false")
	}
	return nil
}

// Load reads the proxy's secret and returns the proxy settings for the API, or nil if there is no proxy.
func (p *Proxy) Load() (*access.Proxy, error) {
	if p.URL == "" {
		return nil, nil
	}

	text, err := trust.ReadKeyFile(p.SecretFile, "rotate the secret in this file and in the proxy")
	if err != nil {
		return nil, fmt.Errorf("proxy.secret_file: %w", err)
	}

	secret := strings.TrimSpace(string(text))
	if len(secret) < minProxySecretLen || strings.ContainsAny(secret, " \t\r\n") {
		return nil, message.Errorf("proxy.secret_file: %s must contain at least %d characters with no spaces",
			p.SecretFile, minProxySecretLen).
			Advise("To generate a secret: openssl rand -hex 32")
	}
	return &access.Proxy{URL: p.url(), Secret: secret}, nil
}
