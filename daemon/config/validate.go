package config

import (
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"

	"berth/gpu/simulated"
	"berth/model"
)

// containerdNamespace matches the namespace names that containerd accepts.
var containerdNamespace = regexp.MustCompile(`^[A-Za-z0-9]+([._-][A-Za-z0-9]+)*$`)

// Validate checks the settings, and makes data_dir, run_dir and socket absolute paths.
func (c *Config) Validate() error {
	if c.DataDir == "" || c.Socket == "" {
		return errors.New("config: data_dir and socket can't be empty")
	}

	for _, p := range []*string{&c.DataDir, &c.RunDir, &c.Socket} {
		abs, err := filepath.Abs(*p)
		if err != nil {
			return fmt.Errorf("config: %w", err)
		}
		*p = abs
	}

	if p := c.Containerd.CgroupParent; !isBelowRoot(p) {
		return fmt.Errorf("config: containerd.cgroup_parent must be a path below the cgroup root, e.g. /berth (got %q)",
			p)
	}
	if n := c.Containerd.Namespace; !containerdNamespace.MatchString(n) {
		return fmt.Errorf(
			"config: containerd.namespace must be letters and digits, separated by single dots, underscores or hyphens (got %q)",
			n)
	}
	if err := errors.Join(validateHTTPListen(c.HTTPListen), validateListenPort("tls_listen", c.TLSListen)); err != nil {
		return err
	}

	if c.SimulateGPUs != "" {
		if _, err := simulated.Parse(c.SimulateGPUs); err != nil {
			return fmt.Errorf("config: simulate_gpus: %w", err)
		}
	}

	if !slices.Contains([]string{"debug", "info", "warn", "error"}, c.LogLevel) {
		return fmt.Errorf("config: log_level must be debug, info, warn or error (got %q)", c.LogLevel)
	}
	if c.LogFormat != "text" && c.LogFormat != "json" {
		return fmt.Errorf("config: log_format must be text or json (got %q)", c.LogFormat)
	}
	if multiplier := c.Cluster.RaftMultiplier; multiplier < 1 || multiplier > 20 {
		return fmt.Errorf("config: cluster.raft_multiplier must be between 1 and 20 (got %d)", multiplier)
	}

	if c.Name != "" {
		if err := model.ValidateNodeName("name", c.Name); err != nil {
			return fmt.Errorf("config: %w", err)
		}
	}

	for _, s := range []Sizes{c.Node, c.Reserve} {
		if s.CPUMilli < 0 || s.MemoryMiB < 0 || s.StorageMiB < 0 {
			return errors.New("config: [node] and [reserve] sizes can't be negative")
		}
	}

	// Report the problems in all the remaining tables at once.
	return errors.Join(
		c.Isolation.validate(),
		c.validateAPIAccess(),
		c.validateACME(),
		c.validateProxy(),
		c.Auth.validate(),
		c.GPU.validate(),
		c.validateNetwork(),
		c.Images.validate(),
		c.Logs.validate(),
		c.Caches.validate(),
		c.History.validate(),
		c.Backups.validate(),
		c.Snapshots.validate(),
		c.Metrics.validate(),
		validateRegistries(c.Registries),
		c.validateShares(),
		c.RDMA.validate(),
		c.validateShutdown(),
	)
}

func isHTTPURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http")
}

// isBelowRoot reports whether a path is absolute, clean, and not the root itself.
func isBelowRoot(path string) bool {
	return filepath.IsAbs(path) && filepath.Clean(path) == path && path != "/"
}

// maxSize is the largest value allowed for a size in MiB or GiB. Much larger values would overflow when converted to
// bytes, turning a huge limit into one that rejects everything.
const maxSize = 1_000_000_000
