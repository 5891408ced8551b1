// Package registry fetches images from container registries, mirrors and other nodes.
package registry

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"

	"berth/model/oci"
	"berth/runtime"
)

// Config is the configuration of a registry.
type Config struct {
	Host      string   // as in references, such as docker.io or registry.lab:5000
	Mirrors   []string // URLs that are tried before the registry, in this order
	PlainHTTP bool     // the registry doesn't use TLS
	CAFile    string   // PEM; additional certificate authorities of the registry and its mirrors
}

// Client opens images in registries. Its configuration never changes.
type Client struct {
	allowed    []string                  // registries as in oci.Reference; empty: all
	denied     runtime.DenyList          // addresses that a registry must not have if only a user has named it
	mirrors    map[string][]address      // by registry
	configured map[string]bool           // host:port of registries, mirrors and proxies; may have any IP address
	plainHTTP  map[string]bool           // host:port that may be used without TLS
	roots      map[string]*x509.CertPool // by host:port, for registries with a CAFile
}

// New checks the configuration and reads the files of certificate authorities.
func New(configured []Config, allowed []string, denied runtime.DenyList) (*Client, error) {
	c := &Client{
		denied:     denied,
		mirrors:    map[string][]address{},
		configured: map[string]bool{},
		plainHTTP:  map[string]bool{},
		roots:      map[string]*x509.CertPool{},
	}

	for _, host := range allowed {
		name, err := oci.ParseRegistry(host)
		if err != nil {
			return nil, fmt.Errorf("allowed registry: %w", err)
		}
		c.allowed = append(c.allowed, name)
	}

	for _, proxy := range proxies() {
		c.configured[proxy] = true
	}

	for _, registry := range configured {
		if err := c.add(registry); err != nil {
			return nil, fmt.Errorf("registry %q: %w", registry.Host, err)
		}
	}
	return c, nil
}

func (c *Client) add(registry Config) error {
	name, err := oci.ParseRegistry(registry.Host)
	if err != nil {
		return err
	}
	if c.mirrors[name] != nil {
		return errors.New("configured more than once")
	}

	addresses := []address{}
	for _, text := range registry.Mirrors {
		mirror, err := parseMirror(text)
		if err != nil {
			return err
		}
		addresses = append(addresses, mirror)
	}

	c.mirrors[name] = addresses
	var roots *x509.CertPool
	if registry.CAFile != "" {
		if roots, err = readRoots(registry.CAFile); err != nil {
			return err
		}
	}

	for _, a := range append(slices.Clone(addresses), registryAddress(name, registry.PlainHTTP)) {
		key := a.hostPort()
		c.configured[key] = true
		if a.scheme == "http" {
			c.plainHTTP[key] = true
		}
		if roots != nil {
			c.roots[key] = roots
		}
	}
	return nil
}

func readRoots(file string) (*x509.CertPool, error) {
	content, err := os.ReadFile(file) // #nosec G304 -- the operator names it
	if err != nil {
		return nil, fmt.Errorf("read ca_file: %w", err)
	}

	roots, err := x509.SystemCertPool()
	if err != nil {
		return nil, fmt.Errorf("load system CA certificates: %w", err)
	}
	if !roots.AppendCertsFromPEM(content) {
		return nil, fmt.Errorf("no PEM certificates found in ca_file %s", file)
	}
	return roots, nil
}

// addresses returns the addresses of the mirrors of a registry and, last, of the registry itself.
func (c *Client) addresses(name string) []address {
	plain := c.plainHTTP[registryAddress(name, true).hostPort()]
	return append(slices.Clone(c.mirrors[name]), registryAddress(name, plain))
}

// allows reports whether images of a registry may be pulled.
func (c *Client) allows(name string) bool {
	return len(c.allowed) == 0 || slices.Contains(c.allowed, name)
}

// isNamed reports whether the configuration names a registry.
func (c *Client) isNamed(name string) bool {
	return c.mirrors[name] != nil || slices.Contains(c.allowed, name)
}
