package config

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"berth/api/acme"
	"berth/cluster/trust"
	"berth/model"
)

// ACME gets the certificates of the API from a certificate authority, instead of tls.certificate.
type ACME struct {
	Names      []string `toml:"names" help:"host names that get certificates by ACME, such as gpu.example.org; with names you accept the terms of the authority; servers only; empty: no ACME"`
	Directory  string   `toml:"directory" help:"URL of the directory of the certificate authority"`
	CAFile     string   `toml:"ca_file" help:"root certificate (PEM) for the connection to a private authority"`
	Email      string   `toml:"email" help:"contact address of the account, if the authority demands one"`
	EABFile    string   `toml:"eab_file" help:"file with the key id and the MAC key of an external account binding, separated by a blank, if the authority demands one"`
	HTTPListen string   `toml:"http_listen" help:"address that gets the requests of the authority to port 80; unused with dns_command"`
	DNSCommand string   `toml:"dns_command" help:"program that sets and removes TXT records, for wildcards and for nodes that the authority can't reach; its arguments: present or cleanup, name, value"`
}

const letsEncrypt = "https://acme-v02.api.letsencrypt.org/directory"

func (c *Config) validateACME() error {
	a := &c.ACME
	for _, name := range a.Names {
		parent, isWildcard := strings.CutPrefix(name, "*.")
		if model.ValidateDomain("acme.names", parent) != nil || net.ParseIP(name) != nil {
			return fmt.Errorf("config: acme.names %q: want a host name in lower case, such as gpu.example.org or *.gpu.example.org", name)
		}
		if isWildcard && a.DNSCommand == "" {
			return fmt.Errorf("config: acme.names %q: authorities check a wildcard only by DNS: set acme.dns_command", name)
		}
	}
	switch domain := c.TLS.Domain; {
	case len(a.Names) == 0:
		if a.CAFile+a.Email+a.EABFile+a.DNSCommand != "" {
			return errors.New("config: [acme] needs names, such as [\"gpu.example.org\"]")
		}
	case !c.TLS.API:
		return errors.New("config: acme.names has no effect without tls.api = true")
	case c.TLS.Certificate != "":
		return errors.New("config: tls.certificate and acme.names both give the API a certificate: remove one of them")
	case domain != "" && (!slices.Contains(a.Names, domain) || !slices.Contains(a.Names, "*."+domain)):
		return fmt.Errorf("config: tls.domain needs %q and %q in acme.names", domain, "*."+domain)
	case !isHTTPURL(a.Directory) || !strings.HasPrefix(a.Directory, "https://"):
		return fmt.Errorf("config: acme.directory %q: want a URL with https://, such as %s", a.Directory, letsEncrypt)
	case a.DNSCommand != "" && !filepath.IsAbs(a.DNSCommand):
		return fmt.Errorf("config: acme.dns_command %q: want the absolute path of a program, without arguments", a.DNSCommand)
	case a.DNSCommand == "" && a.HTTPListen == "":
		return errors.New("config: acme.names needs acme.http_listen, such as :80, or acme.dns_command")
	}
	return validateListenPort("acme.http_listen", a.HTTPListen)
}

// Load reads the files that the settings name.
func (a *ACME) Load() (c acme.Config, err error) {
	c = acme.Config{Names: a.Names, Directory: a.Directory, Email: a.Email, HTTPAddress: a.HTTPListen, DNSCommand: a.DNSCommand}
	if _, err := exec.LookPath(a.DNSCommand); a.DNSCommand != "" && err != nil {
		return c, fmt.Errorf("acme.dns_command must be an executable file: %w", err)
	}
	if a.CAFile != "" {
		text, err := os.ReadFile(a.CAFile)
		if err != nil {
			return c, fmt.Errorf("acme.ca_file: %w", err)
		}
		if c.Roots = x509.NewCertPool(); !c.Roots.AppendCertsFromPEM(text) {
			return c, fmt.Errorf("acme.ca_file: %s has no certificate in PEM form", a.CAFile)
		}
	}
	if a.EABFile != "" {
		text, err := trust.ReadKeyFile(a.EABFile, "get a new MAC key from the certificate authority")
		if err != nil {
			return c, fmt.Errorf("acme.eab_file: %w", err)
		}
		words := strings.Fields(string(text))
		if len(words) != 2 {
			return c, fmt.Errorf("acme.eab_file: %s must have two words: the key id and the MAC key", a.EABFile)
		}
		c.KeyID, c.MACKey = words[0], strings.TrimRight(words[1], "=")
	}
	return c, nil
}
