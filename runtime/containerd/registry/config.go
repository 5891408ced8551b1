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

// Config holds the operator's settings for one registry.
type Config struct {
	Host      string   // as it appears in image references, such as docker.io or registry.lab:5000
	Mirrors   []string // URLs to try, in order, before the registry
	PlainHTTP bool     // whether the registry is reached without TLS
	CAFile    string   // PEM file with extra certificate authorities for the registry and its mirrors
}

// Client knows which registries this node may pull from, and how to reach them. Use Open to access an image. A Client's
// configuration never changes.
type Client struct {
	// allowed lists the registries that images may come from, spelled as in oci.Reference. If it's empty, all are
	// allowed.
	allowed []string

	// denied holds the IP addresses that a pull may not connect to, unless the operator has set up its registry.
	denied runtime.DenyList

	// mirrors maps a registry's name to its mirrors. Every configured registry has a non-nil entry, even without
	// mirrors, so the map also tells which registries are configured.
	mirrors map[string][]address

	// The remaining maps are keyed by host:port.
	configured map[string]bool           // registries, mirrors and proxies, which may have any IP address
	plainHTTP  map[string]bool           // servers that may be used without TLS
	roots      map[string]*x509.CertPool // trusted certificate authorities of servers with a CAFile
}

// New validates the configuration, reads its CA files, and returns a Client. If allowed isn't empty, images may only
// come from the registries it lists. denied holds IP addresses that are off limits for unconfigured registries.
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

	for _, registry := range configured {
		if err := c.add(registry); err != nil {
			return nil, fmt.Errorf("registry %q: %w", registry.Host, err)
		}
	}
	return c, nil
}

// add records the settings for one registry and its mirrors.
func (c *Client) add(registry Config) error {
	name, err := oci.ParseRegistry(registry.Host)
	if err != nil {
		return err
	}
	if c.mirrors[name] != nil {
		return errors.New("configured more than once")
	}

	addresses := []address{} // not nil, since that would mean "not configured" in c.mirrors
	for _, text := range registry.Mirrors {
		mirror, err := parseMirror(text)
		if err != nil {
			return err
		}
		addresses = append(addresses, mirror)
	}
	c.mirrors[name] = addresses

	servers := append(slices.Clone(addresses), registryAddress(name, registry.PlainHTTP))
	for _, a := range servers {
		key := a.hostPort()
		c.configured[key] = true
		if a.scheme == "http" {
			c.plainHTTP[key] = true
		}
		if registry.CAFile != "" {
			if err := c.trust(key, registry.CAFile); err != nil {
				return err
			}
		}
	}
	return nil
}

// trust adds the certificate authorities in a PEM file to those of the server at hostPort, which start out as the
// system's. A mirror that several registries share ends up with the authorities of all of them.
func (c *Client) trust(hostPort, file string) error {
	content, err := os.ReadFile(file) // #nosec G304 -- the operator names it
	if err != nil {
		return fmt.Errorf("read ca_file: %w", err)
	}

	if c.roots[hostPort] == nil {
		system, err := x509.SystemCertPool()
		if err != nil {
			return fmt.Errorf("load system CA certificates: %w", err)
		}
		c.roots[hostPort] = system
	}

	if !c.roots[hostPort].AppendCertsFromPEM(content) {
		return fmt.Errorf("no PEM certificates found in ca_file %s", file)
	}
	return nil
}

// addresses returns the addresses of a registry's mirrors, followed by the registry's own.
func (c *Client) addresses(name string) []address {
	// Use plain HTTP only if the configuration allows it for the registry's HTTP address.
	httpAddress := registryAddress(name, true)
	plain := c.plainHTTP[httpAddress.hostPort()]
	return append(slices.Clone(c.mirrors[name]), registryAddress(name, plain))
}

// allows reports whether images may be pulled from a registry.
func (c *Client) allows(name string) bool {
	return len(c.allowed) == 0 || slices.Contains(c.allowed, name)
}

// isListed reports whether the operator has configured a registry or listed it as allowed.
func (c *Client) isListed(name string) bool {
	return c.mirrors[name] != nil || slices.Contains(c.allowed, name)
}
