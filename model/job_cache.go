package model

import (
	"slices"
	"strings"
)

// A cache is a disk that is mounted at ~/.cache and kept on the node between jobs, so that they don't download the same
// files again. By default, a user's jobs from the same source repository share one cache.

// Special values of the Cache option. Any other value names a cache that several repositories can share.
const (
	RepositoryCache = "repository" // stored as "" in a RunSpec
	NoCache         = "none"
)

// CacheScope returns a key for the instance's cache: jobs with the same owner and key share a cache. It returns "" if
// the instance has no cache.
func (i *Instance) CacheScope() string {
	switch {
	case i.Kind != KindJob:
		return "" // Other instances keep their home directory anyway.
	case i.Spec.Cache == NoCache:
		return ""
	case i.Spec.Cache != "":
		return "name " + i.Spec.Cache
	case i.LocalFolder.Repository == "":
		return ""
	}

	// A job that other people can reach doesn't get the repository's cache, because a web app might give them a shell.
	sharesWebApps := i.Spec.WebAccess != WebOwner || len(i.WebUsers) > 0
	publishesPort := slices.ContainsFunc(i.Spec.Ports, func(p Port) bool { return p.Publish })
	if sharesWebApps || publishesPort {
		return ""
	}
	return "repository " + i.LocalFolder.Repository
}

// CacheInstructions tell a node how much space its caches can use, and which ones to delete.
type CacheInstructions struct {
	// CountedMiB is the value of NodeFacts.CacheMiB that the scheduler is using.
	CountedMiB int64 `json:"counted_mib,omitempty"`
	// ExcessMiB is how much of CountedMiB the node must free to make space for volumes.
	ExcessMiB int64 `json:"excess_mib,omitempty"`
	// Generations holds the current cache generation of each owner who has ever cleared their caches. Clearing starts
	// a new generation, which makes the caches of earlier generations obsolete.
	Generations map[string]string `json:"generations,omitempty"`
}

// IsCleared reports whether a cache's owner has cleared it, so that it will never be used again. id has the form
// OWNER-GENERATION-HASH.
func (c *CacheInstructions) IsCleared(id string) bool {
	owner, rest, _ := strings.Cut(id, "-")
	current, hasCleared := c.Generations[owner]
	return hasCleared && !strings.HasPrefix(rest, current+"-")
}

func validateCache(name string) error {
	switch name {
	case "":
		return nil
	case "true", "false", "on", "off", "yes", "no":
		// Treating these as names would make jobs share a cache by accident.
		return InvalidField("cache", "must be repository, none or a name for a shared cache (got %q)", name)
	}
	return ValidateLabel("cache", name, MaxSlug)
}
