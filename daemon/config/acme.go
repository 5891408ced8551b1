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

// ACME holds the [acme] settings, which have berthd obtain the API's certificates from an ACME certificate authority
// (CA) such as Let's Encrypt. It's an alternative to setting tls.certificate.
type ACME struct {
	Names      []string `toml:"names" help:"host names to get ACME certificates for, e.g. gpu.example.org; setting this accepts the CA's terms of service (servers only)"`
	Directory  string   `toml:"directory" help:"ACME directory URL"`
	CAFile     string   `toml:"ca_file" help:"root certificate (PEM) for connecting to a private CA"`
	Email      string   `toml:"email" help:"account contact email, if the CA requires one"`
	EABFile    string   `toml:"eab_file" help:"file with the external account binding key ID and MAC key, separated by a space, if the CA requires one"`
	HTTPListen string   `toml:"http_listen" help:"listen address for HTTP-01 challenges on port 80 (unused with dns_command)"`
	DNSCommand string   `toml:"dns_command" help:"executable that manages TXT records for DNS-01 challenges (needed for wildcards, or if the CA can't reach the node); called with: present|cleanup NAME VALUE"`
}

const letsEncrypt = "https://acme-v02.api.letsencrypt.org/directory"

// validateACME checks the [acme] settings, and that they're consistent with [tls].
func (c *Config) validateACME() error {
	a := &c.ACME
	for _, name := range a.Names {
		parent, isWildcard := strings.CutPrefix(name, "*.")
		if model.ValidateDomain("acme.names", parent) != nil || net.ParseIP(name) != nil {
			return fmt.Errorf(
				"config: acme.names must be lowercase host names, e.g. gpu.example.org or *.gpu.example.org (got %q)",
				name)
		}
		if isWildcard && a.DNSCommand == "" {
			return fmt.Errorf("config: wildcard %q in acme.names requires acme.dns_command", name)
		}
	}

	if len(a.Names) > 0 {
		if err := c.validateEnabledACME(); err != nil {
			return err
		}
	} else if a.CAFile != "" || a.Email != "" || a.EABFile != "" || a.DNSCommand != "" {
		return errors.New("config: [acme] requires names, e.g. [\"gpu.example.org\"]")
	}
	return validateListenPort("acme.http_listen", a.HTTPListen)
}

// validateEnabledACME checks the settings that only matter once acme.names is set.
func (c *Config) validateEnabledACME() error {
	a := &c.ACME

	// The web UI is served at tls.domain and web apps at its subdomains, so the certificates must cover both.
	domain := c.TLS.Domain
	coversDomain := slices.Contains(a.Names, domain) && slices.Contains(a.Names, "*."+domain)
	switch {
	case !c.TLS.API:
		return errors.New("config: acme.names requires tls.api = true")
	case c.TLS.Certificate != "":
		return errors.New("config: tls.certificate and acme.names can't both be set")
	case domain != "" && !coversDomain:
		return fmt.Errorf("config: tls.domain requires %q and %q in acme.names", domain, "*."+domain)
	case !isHTTPURL(a.Directory) || !strings.HasPrefix(a.Directory, "https://"):
		return fmt.Errorf("config: acme.directory must be an https:// URL, e.g. %s (got %q)", letsEncrypt, a.Directory)
	case a.DNSCommand != "" && !filepath.IsAbs(a.DNSCommand):
		return fmt.Errorf("config: acme.dns_command must be an absolute path with no arguments (got %q)", a.DNSCommand)
	case a.DNSCommand == "" && a.HTTPListen == "":
		return errors.New("config: acme.names requires acme.http_listen (e.g. :80) or acme.dns_command")
	}
	return nil
}

// Load reads the files that the settings refer to and returns the configuration for package acme.
func (a *ACME) Load() (c acme.Config, err error) {
	c = acme.Config{
		Names:       a.Names,
		Directory:   a.Directory,
		Email:       a.Email,
		HTTPAddress: a.HTTPListen,
		DNSCommand:  a.DNSCommand,
	}

	if a.DNSCommand != "" {
		if _, err := exec.LookPath(a.DNSCommand); err != nil {
			return c, fmt.Errorf("acme.dns_command must be an executable file: %w", err)
		}
	}

	if a.CAFile != "" {
		text, err := os.ReadFile(a.CAFile)
		if err != nil {
			return c, fmt.Errorf("acme.ca_file: %w", err)
		}
		c.Roots = x509.NewCertPool()
		if !c.Roots.AppendCertsFromPEM(text) {
			return c, fmt.Errorf("acme.ca_file: no PEM certificate found in %s", a.CAFile)
		}
	}

	// An external account binding (EAB) ties the ACME account to an existing account at the CA.
	if a.EABFile != "" {
		text, err := trust.ReadKeyFile(a.EABFile, "get a new MAC key from the certificate authority")
		if err != nil {
			return c, fmt.Errorf("acme.eab_file: %w", err)
		}
		fields := strings.Fields(string(text))
		if len(fields) != 2 {
			return c, fmt.Errorf("acme.eab_file: %s must contain the key ID and MAC key, separated by a space",
				a.EABFile)
		}
		c.KeyID = fields[0]
		c.MACKey = strings.TrimRight(fields[1], "=") // drop any base64 padding
	}
	return c, nil
}
