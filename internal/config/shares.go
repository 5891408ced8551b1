package config

import (
	"fmt"
	"strings"

	"berth/model"
)

// Share is a directory of this host that the containers of several instances can use.
type Share struct {
	Name       string   `toml:"name"`
	Path       string   `toml:"path"`       // without symbolic links
	ReadOnly   *bool    `toml:"read_only"`  // default: true
	Workspaces []string `toml:"workspaces"` // ids or slugs; empty: all
	HubCache   bool     `toml:"hub_cache"`  // a Hugging Face cache, whose files are linked into the cache of each container
}

func (s Share) isReadOnly() bool { return s.ReadOnly == nil || *s.ReadOnly }

// validateShares checks names and paths. The agent checks the directories while berthd runs, because their
// file systems may be mounted later.
func (c *Config) validateShares() error {
	if len(c.Shares) > model.MaxShares {
		return fmt.Errorf("config: there are %d [[share]]; at most %d", len(c.Shares), model.MaxShares)
	}
	seen := map[string]bool{}
	for _, s := range c.Shares {
		if err := model.ValidateLabel("name", s.Name, model.MaxSlug); err != nil || seen[s.Name] {
			return fmt.Errorf("config: [[share]] name %q: want a name that no other [[share]] has, of a-z, 0-9 and hyphens, such as imagenet", s.Name)
		}
		seen[s.Name] = true
		if !isBelowRoot(s.Path) {
			return fmt.Errorf("config: [[share]] %s: path %q: want the absolute path of a directory, such as /srv/imagenet", s.Name, s.Path)
		}
		for _, own := range []string{c.DataDir, c.RunDir} {
			if strings.HasPrefix(own+"/", s.Path+"/") || strings.HasPrefix(s.Path+"/", own+"/") {
				return fmt.Errorf("config: [[share]] %s: path %q: containers must not see %s, which has the files of berthd: choose another directory", s.Name, s.Path, own)
			}
		}
		if s.HubCache && !s.isReadOnly() {
			return fmt.Errorf("config: [[share]] %s: with hub_cache it must be read-only, or each user could change the models of all: "+
				"fill it through a second [[share]] with the same path", s.Name)
		}
		if len(s.Workspaces) > model.MaxShareWorkspaces {
			return fmt.Errorf("config: [[share]] %s: %d workspaces; at most %d", s.Name, len(s.Workspaces), model.MaxShareWorkspaces)
		}
	}
	return nil
}

func (c *Config) OfferedShares() (all []model.Share) {
	for _, s := range c.Shares {
		all = append(all, model.Share{Name: s.Name, Path: s.Path, ReadOnly: s.isReadOnly(), Workspaces: s.Workspaces})
	}
	return all
}

// HubCaches returns the names of the shares that are Hugging Face caches.
func (c *Config) HubCaches() (names []string) {
	for _, s := range c.Shares {
		if s.HubCache {
			names = append(names, s.Name)
		}
	}
	return names
}
