package config

import (
	"fmt"
	"slices"
	"strings"

	"berth/internal/message"
	"berth/model"
)

// Share is a directory on this node that users' containers can mount, such as a shared data set.
type Share struct {
	Name       string   `toml:"name"`
	Path       string   `toml:"path"`       // must not contain symlinks
	ReadOnly   *bool    `toml:"read_only"`  // defaults to true
	Workspaces []string `toml:"workspaces"` // IDs or slugs, or empty to allow all workspaces

	// Users limits the share to these users. It's nil if the setting is absent. An empty list allows nobody, so that
	// deleting the last name doesn't open the share to everybody.
	Users *[]string `toml:"users"`

	// HubCache marks the share as a Hugging Face cache. Its files are linked into each container's own cache.
	HubCache bool `toml:"hub_cache"`
}

func (s Share) isReadOnly() bool { return s.ReadOnly == nil || *s.ReadOnly }

// validateShares checks the [[share]] settings. It doesn't check that the directories exist, because their file systems
// may be mounted later. The node's agent checks for the directories while berthd runs.
func (c *Config) validateShares() error {
	if len(c.Shares) > model.MaxShares {
		return fmt.Errorf("config: %d [[share]] entries (max %d)", len(c.Shares), model.MaxShares)
	}

	seen := map[string]bool{}
	for _, s := range c.Shares {
		if err := model.ValidateLabel("name", s.Name, model.MaxSlug); err != nil || seen[s.Name] {
			return fmt.Errorf(
				"config: [[share]] name must be unique and use only lowercase letters, digits and hyphens (got %q)",
				s.Name)
		}
		seen[s.Name] = true

		if !isBelowRoot(s.Path) {
			return fmt.Errorf(
				"config: path for [[share]] %s must be an absolute directory path, e.g. /srv/imagenet (got %q)",
				s.Name, s.Path)
		}
		for _, berthdDir := range []string{c.DataDir, c.RunDir} {
			if isWithin(berthdDir, s.Path) || isWithin(s.Path, berthdDir) {
				return message.Errorf("config: [[share]] %s (%s) would expose berthd's files in %s to containers",
					s.Name, s.Path, berthdDir).
					Advise("Choose a different directory")
			}
		}

		if s.HubCache && !s.isReadOnly() {
			return message.Errorf(
				"config: [[share]] %s must be read-only to use hub_cache; otherwise any user could modify everyone's models",
				s.Name).
				Advise("To populate the cache, add a second, writable [[share]] with the same path")
		}
		if len(s.Workspaces) > model.MaxShareWorkspaces {
			return fmt.Errorf("config: [[share]] %s has %d workspaces (max %d)",
				s.Name, len(s.Workspaces), model.MaxShareWorkspaces)
		}
		if err := c.validateShareUsers(s); err != nil {
			return err
		}
	}
	return nil
}

// validateShareUsers checks a share's list of users, and that no other share is a way around it.
func (c *Config) validateShareUsers(s Share) error {
	if s.Users == nil {
		return nil
	}

	if len(*s.Users) > model.MaxShareUsers {
		return message.Errorf("config: [[share]] %s has %d users (max %d)", s.Name, len(*s.Users), model.MaxShareUsers).
			Advise("Put them in a workspace, and list that in workspaces")
	}
	for _, user := range *s.Users {
		// The node reports these names to the cluster, which limits them to the length of a node ID.
		if model.ValidateUser(user) != nil || len(user) > model.MaxNodeID {
			return fmt.Errorf("config: [[share]] %s has an invalid user name: %q", s.Name, user)
		}
	}

	for _, other := range c.Shares {
		if other.exposes(s) {
			return message.Errorf(
				"config: [[share]] %s (%s) would expose the files of %s to users that %[3]s doesn't list",
				other.Name, other.Path, s.Name).
				Advise("Limit both shares to the same users, or move the files")
		}
	}
	return nil
}

// exposes reports whether s lets other users reach the files of limited, a share that has a list of users. It only
// counts cases that the operator can't have intended.
func (s Share) exposes(limited Share) bool {
	if !isWithin(limited.Path, s.Path) {
		return false
	}

	// Operators share one directory twice to have separate readers and writers, or to add a guest to a workspace's
	// share. So that's only a mistake if s gives everyone as much access as limited gives its users.
	if s.Path == limited.Path {
		openToAll := s.Users == nil && len(s.Workspaces) == 0
		givesLessAccess := s.isReadOnly() && !limited.isReadOnly()
		return openToAll && !givesLessAccess
	}

	// s is a parent directory of limited, so all of its users must be on limited's list.
	isUnlisted := func(user string) bool { return !slices.Contains(*limited.Users, user) }
	return s.Users == nil || slices.ContainsFunc(*s.Users, isUnlisted)
}

// isWithin reports whether path is dir or is inside it.
func isWithin(path, dir string) bool {
	return strings.HasPrefix(path+"/", dir+"/")
}

// OfferedShares returns the shares in the form that the node offers to the cluster.
func (c *Config) OfferedShares() (shares []model.Share) {
	for _, s := range c.Shares {
		share := model.Share{
			Name:       s.Name,
			Path:       s.Path,
			ReadOnly:   s.isReadOnly(),
			Workspaces: s.Workspaces,
		}
		if s.Users != nil {
			share.IsLimited = true
			share.Users = *s.Users
		}
		shares = append(shares, share)
	}
	return shares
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
