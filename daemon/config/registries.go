package config

import (
	"fmt"

	"berth/model/oci"
	"berth/runtime/containerd/registry"
)

// Registry configures access to one image registry.
type Registry struct {
	Host      string   `toml:"host"`       // such as docker.io or registry.lab:5000
	Mirrors   []string `toml:"mirrors"`    // URLs to try, in order, before the registry itself
	PlainHTTP bool     `toml:"plain_http"` // connect without TLS
	CAFile    string   `toml:"ca_file"`    // PEM certificates to trust in addition to the host's
}

// RegistryAccess returns the registry settings in the form that package registry uses.
func (c *Config) RegistryAccess() (configs []registry.Config) {
	for _, r := range c.Registries {
		configs = append(configs, registry.Config(r))
	}
	return configs
}

func validateRegistries(registries []Registry) error {
	seen := map[string]bool{}
	for _, r := range registries {
		host, err := oci.ParseRegistry(r.Host)
		if err != nil || seen[host] {
			return fmt.Errorf("config: [[registry]] host must be a unique HOST[:PORT], e.g. registry.lab:5000 (got %q)",
				r.Host)
		}
		seen[host] = true

		for _, mirror := range r.Mirrors {
			if !isHTTPURL(mirror) {
				return fmt.Errorf(
					"config: mirror for [[registry]] %s must be a URL, e.g. https://mirror.lab:5000 (got %q)",
					r.Host, mirror)
			}
		}
	}
	return nil
}
