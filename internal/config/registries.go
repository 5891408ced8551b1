package config

import (
	"fmt"

	"berth/model/oci"
	"berth/runtime/containerd/registry"
)

// Registry configures the access to one image registry.
type Registry struct {
	Host      string   `toml:"host"`       // such as docker.io or registry.lab:5000
	Mirrors   []string `toml:"mirrors"`    // URLs, tried in this order before the registry itself
	PlainHTTP bool     `toml:"plain_http"` // without TLS
	CAFile    string   `toml:"ca_file"`    // PEM; in addition to the host's own certificates
}

func (c *Config) RegistryAccess() (all []registry.Config) {
	for _, r := range c.Registries {
		all = append(all, registry.Config(r))
	}
	return all
}

func validateRegistries(registries []Registry) error {
	seen := map[string]bool{}
	for _, r := range registries {
		host, err := oci.ParseRegistry(r.Host)
		if err != nil || seen[host] {
			return fmt.Errorf("config: [[registry]] host %q: want a host and port that no other [[registry]] has, such as registry.lab:5000", r.Host)
		}
		seen[host] = true
		for _, mirror := range r.Mirrors {
			if !isHTTPURL(mirror) {
				return fmt.Errorf("config: [[registry]] %s: mirror %q: want a URL, such as https://mirror.lab:5000", r.Host, mirror)
			}
		}
	}
	return nil
}
