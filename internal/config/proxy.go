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
)

// Proxy describes a reverse proxy, through which clients reach the API and the pages.
type Proxy struct {
	URL        string `toml:"url" help:"address of berth at a reverse proxy, such as https://gpu.example.com; servers only; empty: no proxy"`
	SecretFile string `toml:"secret_file" help:"file with the secret that the proxy sends in the header X-Berth-Proxy-Secret, at least 32 characters"`
	Pages      bool   `toml:"pages" help:"the pages of instances are at NAME.gpu.example.com, so DNS, the certificate and the proxy need *.gpu.example.com too"`
}

// minProxySecret is the smallest length of the proxy's secret.
const minProxySecret = 32

// url returns the address of the proxy as browsers write it in the header Origin; nil: there is no valid address.
func (p *Proxy) url() *url.URL {
	u, err := url.Parse(strings.ToLower(p.URL))
	if err != nil || u.Hostname() == "" || strings.TrimSuffix(u.String(), "/") != "https://"+u.Host {
		return nil
	}
	return &url.URL{Scheme: u.Scheme, Host: strings.TrimSuffix(u.Host, ":443")}
}

// Address returns the host and the port of the proxy; empty: there is no proxy.
func (p *Proxy) Address() string {
	u := p.url()
	if u == nil {
		return ""
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
}

func (c *Config) validateProxy() error {
	switch p, u := &c.Proxy, c.Proxy.url(); {
	case (p.URL == "") != (p.SecretFile == ""):
		return errors.New("config: proxy.url and proxy.secret_file need each other: set both or neither")
	case p.URL == "":
	case u == nil || strings.Contains(u.Hostname(), ":"):
		return fmt.Errorf("config: proxy.url %q: want https:// and a host name without a path, such as https://gpu.example.com", p.URL)
	case p.Pages && net.ParseIP(u.Hostname()) != nil:
		return fmt.Errorf("config: proxy.url %q: the pages of instances need a host name: use a name, or set proxy.pages = false", p.URL)
	case p.Pages && c.TLS.Domain != "":
		return errors.New("config: tls.domain and proxy.url both give addresses to the pages of instances: remove tls.domain, or set proxy.pages = false")
	}
	return nil
}

// Load reads the secret. The result is nil if there is no proxy.
func (p *Proxy) Load() (*access.Proxy, error) {
	if p.URL == "" {
		return nil, nil
	}
	text, err := trust.ReadKeyFile(p.SecretFile, "replace the secret in this file and in the proxy")
	if err != nil {
		return nil, fmt.Errorf("proxy.secret_file: %w", err)
	}
	secret := strings.TrimSpace(string(text))
	if len(secret) < minProxySecret || strings.ContainsAny(secret, " \t\r\n") {
		return nil, fmt.Errorf("proxy.secret_file: %s must have one word of at least %d characters: openssl rand -hex 32 prints such a word",
			p.SecretFile, minProxySecret)
	}
	return &access.Proxy{URL: p.url(), Secret: secret}, nil
}
